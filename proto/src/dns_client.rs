//! Asks one DNS server one question, and reads the servers in a resolv.conf.
//!
//! For the questions that the system's resolver cannot ask: other types than addresses, or a particular server.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

pub const PORT: u16 = 53;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// A truncated answer is asked for again over TCP.
    Udp,
    Tcp,
}

#[derive(Debug, Clone, Copy)]
pub struct DnsClient {
    pub transport: Transport,
    /// Whether the server should ask others for what it does not know.
    pub wants_recursion: bool,
    pub tries: u32,
    /// For each try.
    pub within: Duration,
}

impl DnsClient {
    pub async fn ask(self, server: SocketAddr, question: Query) -> io::Result<Message> {
        let id = getrandom::u32().map_or(1, |number| number as u16);
        let mut query = Message::new(id, MessageType::Query, OpCode::Query);
        query.metadata.recursion_desired = self.wants_recursion;
        query.add_query(question);
        let packet = query.to_vec().map_err(io::Error::other)?;
        let mut answer = self.exchange(self.transport, server, &packet, id).await;
        for _ in 1..self.tries {
            if answer.is_err() {
                answer = self.exchange(self.transport, server, &packet, id).await;
            }
        }
        match answer {
            Ok(partial) if partial.metadata.truncation => self.exchange(Transport::Tcp, server, &packet, id).await,
            other => other,
        }
    }

    async fn exchange(self, transport: Transport, server: SocketAddr, packet: &[u8], id: u16) -> io::Result<Message> {
        let answer = match transport {
            Transport::Udp => timeout(self.within, over_udp(server, packet, id)).await,
            Transport::Tcp => timeout(self.within, over_tcp(server, packet)).await,
        };
        answer.unwrap_or_else(|_| {
            Err(io::Error::new(io::ErrorKind::TimedOut, format!("no response within {} s", self.within.as_secs())))
        })
    }
}

async fn over_udp(server: SocketAddr, packet: &[u8], id: u16) -> io::Result<Message> {
    let any: SocketAddr = if server.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { ([0u16; 8], 0).into() };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(server).await?;
    socket.send(packet).await?;
    let mut buffer = vec![0; 4096];
    loop {
        let length = socket.recv(&mut buffer).await?;
        let answer = Message::from_vec(&buffer[..length]).map_err(unreadable)?;
        if answer.metadata.id == id {
            return Ok(answer);
        }
    }
}

async fn over_tcp(server: SocketAddr, packet: &[u8]) -> io::Result<Message> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(packet.len()).map_err(unreadable)?;
    stream.write_all(&[&length.to_be_bytes(), packet].concat()).await?;
    let mut buffer = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut buffer).await?;
    Message::from_vec(&buffer).map_err(unreadable)
}

fn unreadable(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the response is not a valid DNS message: {error}"))
}

/// The addresses of a resolv.conf. Link-local ones with a zone (`fe80::1%eth0`) are skipped: they need an interface.
pub fn nameservers(text: &str) -> Vec<IpAddr> {
    let address = |line: &str| {
        let mut words = line.split_whitespace();
        (words.next() == Some("nameserver")).then(|| words.next()?.parse().ok()).flatten()
    };
    text.lines().filter_map(address).collect()
}
