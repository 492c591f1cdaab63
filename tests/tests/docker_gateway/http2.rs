//! Frames and requests that RFC 9113 calls errors, by its sections. Each must get the error code that it names.

use std::io::Read;
use std::net::TcpStream;

use crate::site::Site;

const PROTOCOL: &str = "error 1";
const FLOW_CONTROL: &str = "error 3";
const STREAM_CLOSED: &str = "error 5";
const FRAME_SIZE: &str = "error 6";
const REFUSED_STREAM: &str = "error 7";
const COMPRESSION: &str = "error 9";
const GET: &str = ":method=GET :scheme=http :authority=a.test :path=/hang";

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Flags: 1 ends the stream, 4 the headers.
fn headers(flags: u8, stream: u32, fields: &str) -> Vec<u8> {
    let literal = |(name, value): (&str, &str)| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    };
    frame(
        1,
        flags,
        stream,
        &Vec::from_iter(fields.split(' ').filter_map(|field| field.split_once('=')).flat_map(literal)),
    )
}

/// The first RST_STREAM, GOAWAY or response body.
fn reaction(mut stream: TcpStream) -> std::io::Result<String> {
    stream.set_read_timeout(Some(tests::docker::PATIENCE))?;
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head)?;
        let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
        stream.read_exact(&mut payload)?;
        match head[3] {
            0 => return Ok(format!("{:.4}", String::from_utf8_lossy(&payload))),
            at @ (3 | 7) => return Ok(format!("error {}", payload[usize::from(at)])),
            _ => {}
        }
    }
}

#[test]
fn errors_are_answered_as_errors() {
    let site = Site::new(&["host: a.test, scheme: http"]);
    site.tasks(&[2], &[]);
    let (open, ended, unfinished) = (|| headers(4, 1, GET), || headers(5, 1, GET), || headers(1, 1, GET));
    let with = |more: &str| vec![headers(5, 1, &format!("{GET} {more}"))];
    let changed = |from, to| vec![headers(5, 1, &GET.replace(from, to))];
    let most = [0x7f, 0xff, 0xff, 0xff];
    let cases = [
        ("a valid request", "task", changed("/hang", "/")),
        ("4.1 unknown type", "task", [vec![frame(99, 0, 0, b"x")], changed("/hang", "/")].concat()),
        ("4.2 large frame", FRAME_SIZE, vec![open(), frame(0, 0, 1, &[0; 16_385])]),
        ("4.3 index 0", COMPRESSION, vec![frame(1, 5, 1, &[0x80])]),
        ("4.3 index past the table", COMPRESSION, vec![frame(1, 5, 1, &[0xfe])]),
        ("4.3 frame within headers", PROTOCOL, vec![unfinished(), frame(6, 0, 0, &[0; 8])]),
        ("5.1 DATA when idle", PROTOCOL, vec![frame(0, 1, 1, b"x")]),
        ("5.1 RST_STREAM when idle", PROTOCOL, vec![frame(3, 0, 1, &[0; 4])]),
        ("5.1 WINDOW_UPDATE when idle", PROTOCOL, vec![frame(8, 0, 1, &[0, 0, 0, 1])]),
        ("5.1 DATA after the end", STREAM_CLOSED, vec![ended(), frame(0, 1, 1, b"x")]),
        ("5.1.1 even stream", PROTOCOL, vec![headers(5, 2, GET)]),
        ("5.1.1 lower stream", PROTOCOL, vec![headers(5, 5, GET), headers(5, 3, GET)]),
        ("5.1.2 too many streams", REFUSED_STREAM, (0..129).map(|n| headers(5, 2 * n + 1, GET)).collect()),
        ("6.1 DATA on 0", PROTOCOL, vec![frame(0, 0, 0, b"x")]),
        ("6.1 long padding", PROTOCOL, vec![open(), frame(0, 8, 1, &[9, 0])]),
        ("6.2 HEADERS on 0", PROTOCOL, vec![headers(5, 0, GET)]),
        ("6.3 PRIORITY on 0", PROTOCOL, vec![frame(2, 0, 0, &[0, 0, 0, 1, 0])]),
        ("6.4 RST_STREAM on 0", PROTOCOL, vec![frame(3, 0, 0, &[0; 4])]),
        ("6.4 short RST_STREAM", FRAME_SIZE, vec![open(), frame(3, 0, 1, &[0; 3])]),
        ("6.5 SETTINGS on a stream", PROTOCOL, vec![frame(4, 0, 1, &[])]),
        ("6.5 short SETTINGS", FRAME_SIZE, vec![frame(4, 0, 0, &[0; 3])]),
        ("6.5.2 ENABLE_PUSH 2", PROTOCOL, vec![frame(4, 0, 0, &[0, 2, 0, 0, 0, 2])]),
        ("6.5.2 large window", FLOW_CONTROL, vec![frame(4, 0, 0, &[0, 4, 0x80, 0, 0, 0])]),
        ("6.5.2 small frames", PROTOCOL, vec![frame(4, 0, 0, &[0, 5, 0, 0, 0, 1])]),
        ("6.7 PING on a stream", PROTOCOL, vec![frame(6, 0, 1, &[0; 8])]),
        ("6.7 short PING", FRAME_SIZE, vec![frame(6, 0, 0, &[0; 6])]),
        ("6.9 increment 0", PROTOCOL, vec![frame(8, 0, 0, &[0; 4])]),
        ("6.9.1 connection's window", FLOW_CONTROL, vec![frame(8, 0, 0, &most)]),
        ("6.9.1 stream's window", FLOW_CONTROL, vec![open(), frame(8, 0, 1, &most)]),
        ("6.10 stray CONTINUATION", PROTOCOL, vec![ended(), frame(9, 4, 1, &[])]),
        ("8.1 trailers without end", PROTOCOL, vec![open(), headers(4, 1, "a=b")]),
        ("8.1.1 long body", PROTOCOL, vec![headers(4, 1, &format!("{GET} content-length=1")), frame(0, 1, 1, b"ab")]),
        ("8.1.1 no body", PROTOCOL, with("content-length=5")),
        ("8.2.1 capitals", PROTOCOL, with("X=a")),
        ("8.2.1 line end in a value", PROTOCOL, with("x=a\r\nb:c")),
        ("8.2.2 Connection", PROTOCOL, with("connection=close")),
        ("8.2.2 Transfer-Encoding", PROTOCOL, with("transfer-encoding=chunked")),
        ("8.2.2 TE", PROTOCOL, with("te=gzip")),
        ("8.3 unknown pseudo-header", PROTOCOL, with(":x=a")),
        ("8.3 :status", PROTOCOL, with(":status=200")),
        ("8.3 two paths", PROTOCOL, with(":path=/")),
        ("8.3 late pseudo-header", PROTOCOL, changed(":path", "a=b :path")),
        ("8.3.1 empty path", PROTOCOL, changed("/hang", "")),
        ("8.3.1 line end in the path", PROTOCOL, changed("/hang", "/\r\nx")),
        ("8.3.1 no method", PROTOCOL, changed(":method=GET", "")),
        ("8.3.1 no scheme", PROTOCOL, changed(":scheme=http", "")),
        ("8.4 PUSH_PROMISE", PROTOCOL, vec![open(), frame(5, 4, 1, &[0, 0, 0, 2, 0x82])]),
    ];
    let start = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(4, 0, 0, &[]), frame(4, 1, 0, &[])].concat();
    let wrong = cases.iter().filter_map(|(name, expected, frames)| {
        let got =
            reaction(site.send([start.clone(), frames.concat()].concat())).unwrap_or_else(|error| error.to_string());
        // 5.4 allows the general code in the place of a specific one.
        (got != *expected && (got != PROTOCOL || *expected == "task")).then(|| format!("{name}: {got}"))
    });
    assert_eq!(Vec::from_iter(wrong), [""; 0]);
}
