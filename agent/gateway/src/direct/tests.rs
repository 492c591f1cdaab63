//! Whatever a task answers, and however it is cut into packets, this client reads it as hyper's does.

use std::future::poll_fn;
use std::pin::Pin;

use http::{Method, Request, Response};
use hyper::body::Body;
use hyper::ext::ReasonPhrase;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::DirectConnection;
use crate::request_body::{NextFrame, RequestBody};

const OK: &str = "HTTP/1.1 200 OK\r\n";
const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

/// A task that reads a request, writes its answer in pieces, and closes the connection unless it `stays`.
async fn task(answer: &str, piece: usize, stays: bool) -> TcpStream {
    let (listener, answer) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), answer.as_bytes().to_vec());
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (mut stream, _) = listener.accept().await.unwrap();
    stream.set_nodelay(true).unwrap();
    tokio::spawn(async move {
        let _ = stream.read(&mut [0; 1_024]).await;
        for bytes in answer.chunks(piece) {
            let _ = stream.write_all(bytes).await;
            tokio::task::yield_now().await;
        }
        if stays {
            std::future::pending::<()>().await;
        }
    });
    client
}

fn request(method: &Method) -> Request<RequestBody> {
    Request::builder().method(method).header("host", "a.test").body(RequestBody::default()).unwrap()
}

/// `None` if the body fails.
async fn whole(head: &Response<()>, mut next: impl FnMut(&mut std::task::Context<'_>) -> NextFrame) -> Option<String> {
    let mut text = format!("{head:?} {:?} ", head.extensions().get::<ReasonPhrase>());
    while let Some(frame) = poll_fn(&mut next).await {
        match frame.ok()?.into_data() {
            Ok(data) => text += &String::from_utf8_lossy(&data),
            Err(trailers) => text += &format!(" {:?}", trailers.trailers_ref()),
        }
    }
    Some(text)
}

async fn ours(connection: &mut DirectConnection, method: &Method) -> Option<String> {
    let head = connection.send(&request(method).into_parts().0).await.ok()?;
    whole(&head, |cx| connection.poll_frame(cx)).await
}

async fn hypers(stream: TcpStream, method: &Method) -> Option<String> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    let (head, mut body) = sender.send_request(request(method)).await.ok()?.into_parts();
    whole(&Response::from_parts(head, ()), |cx| Pin::new(&mut body).poll_frame(cx).map_err(std::io::Error::other)).await
}

#[tokio::test]
async fn answers_are_read_as_hyper_reads_them() {
    let with_length = |length: &str| format!("{OK}Content-Length: {length}\r\n\r\nabc");
    let good = [
        with_length("3"),
        with_length("3, 3"),
        with_length("3\r\nContent-Length: 3\r\nSet-Cookie: a\r\nSet-Cookie: b\r\nEmpty:"),
        format!("{OK}\r\nuntil it closes"),
        "HTTP/1.0 200 Fine\nContent-Length: 1\n\na".to_owned(),
        "HTTP/1.1 204\r\nContent-Length: 3\r\n\r\n".to_owned(),
        "HTTP/1.1 304 Not Modified\r\nContent-Length: 3\r\n\r\n".to_owned(),
        format!("HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 100 Continue\r\n\r\n{}", with_length("3")),
        format!("{CHUNKED}1\r\na\r\nA;name=value\r\n0123456789\r\n0\r\n\r\n"),
        format!("{CHUNKED}1 \r\na\r\n000\r\nGrpc-Status: 7\r\n\r\n"),
        format!("{OK}Content-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n"),
    ];
    let bad = ["4", "3, 2", "+3", "-1", "0x3", "", "18446744073709551615"].map(with_length).into_iter().chain([
        String::new(),
        OK.to_owned(),
        "SSH-2.0-OpenSSH\r\n\r\n".to_owned(),
        "HTTP/1.1 099 Low\r\n\r\n".to_owned(),
        format!("{OK}Name : value\r\n\r\n"),
        format!("{OK}Name: folded\r\n value\r\n\r\n"),
        format!("{OK}{}\r\n", "A: b\r\n".repeat(101)),
        CHUNKED.replace("1.1", "1.0") + "0\r\n\r\n",
        format!("{CHUNKED}1\r\na\r\n"),
        format!("{CHUNKED}1\r\nab\r\n0\r\n\r\n"),
        format!("{CHUNKED}\r\n\r\n"),
        format!("{CHUNKED}1\na\n0\n\n"),
        format!("{CHUNKED}1;a\nb\r\na\r\n0\r\n\r\n"),
        format!("{CHUNKED}0\r\nA: b\n\n"),
        format!("{CHUNKED}10000000000000001\r\na\r\n0\r\n\r\n"),
    ]);
    for (answer, is_good) in good.map(|answer| (answer, true)).into_iter().chain(bad.map(|answer| (answer, false))) {
        for method in [Method::GET, Method::HEAD] {
            let expected = hypers(task(&answer, usize::MAX, false).await, &method).await;
            assert!(method == Method::HEAD || expected.is_some() == is_good, "{answer:?}");
            for piece in [1, 2, 7, usize::MAX] {
                let mut connection = DirectConnection::new(task(&answer, piece, false).await);
                assert_eq!(ours(&mut connection, &method).await, expected, "{method} {answer:?} in pieces of {piece}");
            }
        }
    }
}

#[tokio::test]
async fn only_a_connection_that_is_clean_takes_another_request() {
    let large = format!("{OK}Content-Length: 999999\r\n\r\n{}", "a".repeat(999_999));
    for (answer, is_read, is_ready) in [
        (format!("{OK}Content-Length: 1\r\n\r\na"), true, true),
        (large, true, true),
        (format!("{CHUNKED}1\r\na\r\n0\r\n\r\n"), true, true),
        ("HTTP/1.0 204 None\r\nConnection: Keep-Alive\r\n\r\n".to_owned(), true, true),
        ("HTTP/1.0 204 None\r\n\r\n".to_owned(), true, false),
        ("HTTP/1.1 204 None\r\nConnection: x, close\r\n\r\n".to_owned(), true, false),
        (format!("{OK}Content-Length: 1\r\n\r\na{OK}\r\n"), true, false),
        (format!("{OK}Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"), true, false),
        ("HTTP/1.1 101 Switching Protocols\r\n\r\n".to_owned(), false, false),
        (format!("{OK}A: {}", "a".repeat(200_000)), false, false),
        (format!("{CHUNKED}1;{}", "a".repeat(20_000)), false, false),
    ] {
        let mut connection = DirectConnection::new(task(&answer, usize::MAX, true).await);
        let read = ours(&mut connection, &Method::GET).await;
        assert_eq!((read.is_some(), connection.is_ready()), (is_read, is_ready), "{answer:.80}");
    }
    for (length, is_ready) in [(2, true), (3, false)] {
        let answer = format!("{OK}Content-Length: {length}\r\n\r\nOK");
        let mut unread = DirectConnection::new(task(&answer, usize::MAX, true).await);
        unread.send(&request(&Method::GET).into_parts().0).await.unwrap();
        unread.skip_received();
        assert_eq!(unread.is_ready(), is_ready);
    }
    let mut closed = DirectConnection::new(task("HTTP/1.1 204 None\r\n\r\n", usize::MAX, false).await);
    assert!(ours(&mut closed, &Method::GET).await.is_some());
    while closed.is_ready() {
        tokio::task::yield_now().await;
    }
}
