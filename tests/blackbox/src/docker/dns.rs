//! A DNS client that asks one server.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RData, RecordType};
use proto::dns_client::Transport;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

pub fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(0x5779, MessageType::Query, OpCode::Query);
    let name = Name::from_ascii(format!("{}.", name.trim_end_matches('.'))).expect("a name");
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(name, kind));
    message
}

/// In the namespace of the calling thread.
pub fn exchange(server: Ipv4Addr, query: &Message, transport: Transport) -> io::Result<Message> {
    let (packet, mut reply) = (query.to_vec().expect("it is sound"), vec![0; 4_096]);
    let length = if transport == Transport::Udp {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.connect((server, 53)).and_then(|()| socket.set_read_timeout(Some(ANSWER_WITHIN)))?;
        socket.send(&packet).and_then(|_| socket.recv(&mut reply))?
    } else {
        let (mut stream, mut length) = (TcpStream::connect_timeout(&(server, 53).into(), ANSWER_WITHIN)?, [0; 2]);
        stream.set_read_timeout(Some(ANSWER_WITHIN))?;
        stream.write_all(&[&(packet.len() as u16).to_be_bytes()[..], &packet].concat())?;
        stream.read_exact(&mut length)?;
        stream.read_exact(&mut reply[..usize::from(u16::from_be_bytes(length))])?;
        usize::from(u16::from_be_bytes(length))
    };
    Message::from_vec(&reply[..length]).map_err(io::Error::other)
}

/// In order.
pub fn addresses(server: Ipv4Addr, name: &str) -> io::Result<Vec<Ipv4Addr>> {
    let answer = exchange(server, &query(name, RecordType::A), Transport::Udp)?;
    let address = |data: &RData| if let RData::A(address) = data { Some(address.0) } else { None };
    let mut found = Vec::from_iter(answer.answers.iter().filter_map(|record| address(&record.data)));
    found.sort();
    Ok(found)
}
