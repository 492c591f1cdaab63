//! The tests' PostgreSQL images, and a client that speaks the protocol's simple queries from any network namespace.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use super::netns::Netns;

/// The service's `environment`. This client sends its password as it is, and cannot do SCRAM.
pub const ENVIRONMENT: &str = "{POSTGRES_PASSWORD: p, POSTGRES_HOST_AUTH_METHOD: password, PGUSER: postgres}";
const CONNECT_WITHIN: Duration = Duration::from_millis(500);

/// The image of version 15 or 18, which is built if the machine lacks it.
pub fn image(major: u64) -> String {
    if major == 18 {
        super::build_server("postgres-18");
    }
    format!("wherry-test/postgres:{major}")
}

/// Where the official image of this version has its volume.
pub fn mount(major: u64) -> &'static str {
    if major < 18 { "/var/lib/postgresql/data" } else { "/var/lib/postgresql" }
}

/// The rows of one query on a new connection, with `|` between the columns.
pub fn query(net: &Netns, to: SocketAddr, sql: &str) -> io::Result<Vec<String>> {
    net.enter(|| Session::open(to, Duration::from_secs(10))?.query(sql))
}

/// A connection of the user `postgres`.
#[derive(Debug)]
pub struct Session(BufReader<TcpStream>);

impl Session {
    /// Connects from the thread's namespace. Each answer may take as long as `patience`.
    pub fn open(to: SocketAddr, patience: Duration) -> io::Result<Session> {
        let stream = TcpStream::connect_timeout(&to, CONNECT_WITHIN)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(patience.min(Duration::from_secs(5))))?;
        let mut session = Session(BufReader::new(stream));
        session.send(b"", b"\0\x03\0\0user\0postgres\0\0")?;
        session.answer()?;
        session.stream().set_read_timeout(Some(patience))?;
        Ok(session)
    }

    pub fn stream(&self) -> &TcpStream {
        self.0.get_ref()
    }

    /// Succeeds only once the server is ready for the next query, and so has committed.
    pub fn query(&mut self, sql: &str) -> io::Result<Vec<String>> {
        self.send(b"Q", &[sql.as_bytes(), b"\0"].concat())?;
        self.answer()
    }

    fn send(&self, tag: &[u8], body: &[u8]) -> io::Result<()> {
        self.stream().write_all(&[tag, &(body.len() as u32 + 4).to_be_bytes(), body].concat())
    }

    fn answer(&mut self) -> io::Result<Vec<String>> {
        let mut rows = Vec::new();
        loop {
            let mut head = [0; 5];
            self.0.read_exact(&mut head)?;
            let mut body = vec![0; length(&head[1..]).saturating_sub(4)];
            self.0.read_exact(&mut body)?;
            match head[0] {
                b'R' if length(&body) == 3 => self.send(b"p", b"p\0")?,
                b'R' if length(&body) != 0 => return Err(io::Error::other("the service lacks `ENVIRONMENT`")),
                b'E' => return Err(io::Error::other(String::from_utf8_lossy(&body).replace('\0', " "))),
                b'D' => rows.push(columns(&body[2..]).join("|")),
                b'Z' => return Ok(rows),
                _ => {}
            }
        }
    }
}

/// NULL has the length -1, and counts as empty.
fn length(bytes: &[u8]) -> usize {
    usize::try_from(i32::from_be_bytes(*bytes.first_chunk().expect("a length"))).unwrap_or(0)
}

fn columns(mut row: &[u8]) -> Vec<String> {
    let mut columns = Vec::new();
    while !row.is_empty() {
        let (column, rest) = row[4..].split_at(length(row));
        columns.push(String::from_utf8_lossy(column).into_owned());
        row = rest;
    }
    columns
}
