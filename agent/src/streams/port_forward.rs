//! `port-forward`: one TCP connection, made from inside the container's network namespace, so that it also reaches a
//! server that listens only on the loopback address.

use agent_dataplane::network::namespace;
use futures_util::TryStreamExt;
use proto::streams::{CHUNK_BYTES, Input, Output};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio_util::io::ReaderStream;

use super::{Inputs, Outputs, StreamError, StreamTarget, problem};

const CONNECT_WITHIN: Duration = Duration::from_secs(5);

pub(super) async fn relay(
    target: &StreamTarget<'_>,
    port: u32,
    inputs: &mut Inputs,
    outputs: &Outputs,
) -> Result<(), StreamError> {
    let port = u16::try_from(port).map_err(|_| problem(format!("{port} is not a valid port number")))?;
    if port == 0 {
        return outputs.send(Output::Ready(target.ready())).await;
    }
    let (reader, mut writer) = connect(target, port).await?.into_split();
    outputs.send(Output::Ready(target.ready())).await?;
    let up = async {
        // After a failed write, the container's answer may still be there to read.
        while let Input::Data(data) = inputs.next().await?
            && writer.write_all(&data).await.is_ok()
        {}
        let _ = writer.shutdown().await;
        Ok(())
    };
    let down = async {
        let mut reader = ReaderStream::with_capacity(reader, CHUNK_BYTES);
        while let Some(data) = reader.try_next().await? {
            outputs.send(Output::Data(data)).await?;
        }
        outputs.send(Output::Eof(true)).await
    };
    tokio::try_join!(up, down).map(drop)
}

async fn connect(target: &StreamTarget<'_>, port: u16) -> Result<TcpStream, StreamError> {
    let pid = target.pid.ok_or_else(|| problem(format!("{} is not running", target.name)))?;
    let refused = match dial(pid, Ipv4Addr::LOCALHOST.into(), port).await {
        Ok(stream) => return Ok(stream),
        Err(error) => error,
    };
    for address in target.assignment.own_address().map(IpAddr::from).into_iter().chain([Ipv6Addr::LOCALHOST.into()]) {
        if let Ok(stream) = dial(pid, address, port).await {
            return Ok(stream);
        }
    }
    Err(problem(match refused.kind() {
        io::ErrorKind::ConnectionRefused => format!("nothing listens on port {port} in {}", target.name),
        _ => format!("cannot connect to port {port} in {}: {refused}", target.name),
    }))
}

async fn dial(pid: i64, address: IpAddr, port: u16) -> io::Result<TcpStream> {
    let new = if address.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
    let socket = tokio::task::spawn_blocking(move || namespace::within(&namespace::of_process(pid)?, new)).await??;
    let stream = tokio::time::timeout(CONNECT_WITHIN, socket.connect((address, port).into())).await??;
    stream.set_nodelay(true)?;
    Ok(stream)
}
