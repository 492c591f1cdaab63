//! `ctl port-forward`: listens on local ports, and opens a stream into the container for each connection.

use std::net::SocketAddr;

use futures_util::stream::select_all;
use futures_util::{StreamExt, TryStreamExt};
use proto::streams::{Action, CHUNK_BYTES, Input, Output};
use proto::v1;
use socket2::SockRef;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_util::io::ReaderStream;

use crate::args::PortForwardArgs;
use crate::client::Client;
use crate::client::streams::TaskStream;
use crate::exit::{Exit, Failure};
use crate::name::ResolvedName;
use crate::session::Session;
use crate::tty::EndSignals;

/// Further clients wait in the listen queue. Half of what a node takes, so that `exec` still gets through.
const CONNECTIONS_MAX: usize = 128;

pub async fn run(session: &mut Session, args: &PortForwardArgs) -> Result<Exit, Failure> {
    let (client, name) = super::exec::find(session, &args.scope, &args.name).await?;
    client.open_stream(&name, to(0)).await?;
    let (mut listeners, mut lines) = (Vec::new(), String::new());
    for &(local, port) in &args.ports {
        let address = SocketAddr::new(args.address, local);
        let listener = TcpListener::bind(address).await.map_err(|error| {
            Failure::refused(format!("cannot listen on {address}: {error}"))
                .hint(format!("choose another local port with LOCAL:{port}, or use :{port} for any free port"))
        })?;
        lines += &format!("Forwarding from {} -> {name}:{port}\n", listener.local_addr()?);
        listeners.push(TcpListenerStream::new(listener).map_ok(move |socket| (socket, port)));
    }
    let (mut arrivals, mut connections, mut signals) = (select_all(listeners), JoinSet::new(), EndSignals::catch()?);
    session.terminal.print(&lines)?;
    loop {
        tokio::select! {
            Some(arrived) = arrivals.next(), if connections.len() < CONNECTIONS_MAX => {
                let (socket, port) = arrived.map_err(|e| Failure::refused(format!("cannot accept a connection: {e}")))?;
                connections.spawn(forward(client.clone(), name.clone(), port, socket));
            }
            Some(ended) = connections.join_next() => if let Ok(Err(failure)) = ended {
                session.terminal.say(&format!("a connection failed: {failure}"));
            },
            _ = signals.next() => return Ok(Exit::Done),
        }
    }
}

fn to(port: u16) -> Action {
    Action::PortForward(v1::PortForwardAction { port: port.into() })
}

async fn forward(client: Client, name: ResolvedName, port: u16, mut socket: TcpStream) -> Result<(), Failure> {
    let _ = socket.set_nodelay(true);
    // Unless it ends well, the connection is reset: the client must not take a cut answer for a whole one.
    let _ = SockRef::from(&socket).set_linger(Some(std::time::Duration::ZERO));
    let TaskStream { input, mut output, .. } = client.open_stream(&name, to(port)).await?;
    let (reader, mut writer) = socket.split();
    let up = async {
        let mut reader = ReaderStream::with_capacity(reader, CHUNK_BYTES);
        while let Some(data) = reader.try_next().await? {
            let _ = input.send(Input::Data(data)).await;
        }
        let _ = input.send(Input::Eof(true)).await;
        Ok::<(), std::io::Error>(())
    };
    let down = async {
        loop {
            let written = match output.next().await? {
                Output::Data(data) => writer.write_all(&data).await,
                Output::Eof(_) => writer.shutdown().await,
                _ => return Ok::<(), Failure>(()),
            };
            if written.is_err() {
                return Ok(());
            }
        }
    };
    // A local client that goes away is no failure.
    tokio::select! {
        Err(_) = up => {}
        ended = down => ended?,
    }
    let _ = SockRef::from(&socket).set_linger(None);
    Ok(())
}
