//! The node's health URL, by which a load balancer or a floating address learns whether to send clients here.
//!
//! It needs no login, and tells nothing but its verdict. The verdict does not depend on the servers, the agent or Docker:
//! a node passes clients on to other nodes without any of them.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use proto::spec::Protocol;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::network::forwarder::bind;
use crate::network::plan::NetworkPlan;
use crate::publish::publish;
use crate::sockets::{Registration, Sockets};

const REQUEST_WITHIN: Duration = Duration::from_secs(2);
const REQUEST_MAX_BYTES: u64 = 8 << 10;
/// Beyond this the oldest connection is closed, so that idle clients cannot make the node look dead.
const CONNECTIONS_MAX: usize = 256;
/// Pause after `accept` fails, usually because file descriptors ran out.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// Why the node should get no clients; `None` if it should.
pub type Verdict = Option<&'static str>;

/// `is_broken`: the node lacks its rules, or a port of the gateway.
pub fn verdict(plan: &NetworkPlan, is_broken: bool) -> Verdict {
    let is_draining = plan.table.nodes.iter().any(|node| node.id == plan.node && node.draining);
    let causes = [(plan.shutting_down, "shutting down"), (is_draining, "draining"), (is_broken, "cannot serve")];
    causes.into_iter().find_map(|(holds, cause)| holds.then_some(cause))
}

#[derive(Debug)]
pub struct HealthUrl {
    sockets: Sockets,
    verdict: watch::Sender<Verdict>,
    open: Option<(u16, Vec<AbortOnDropHandle<()>>, Registration)>,
}

impl HealthUrl {
    pub fn new(sockets: Sockets) -> HealthUrl {
        HealthUrl { sockets, verdict: watch::Sender::default(), open: None }
    }

    /// Opens or closes the port as the plan says.
    pub fn follow(&mut self, plan: &NetworkPlan, verdict: Verdict) -> Result<(), String> {
        let port = plan.table.gateway.health_port;
        self.open.take_if(|(open, ..)| *open != port);
        if port == 0 {
            return Ok(());
        }
        publish(&self.verdict, verdict);
        if self.open.is_none() {
            let failed = |error| {
                format!(
                    "the health port {port} cannot be bound: {error}; choose another port \
                    with `ctl gateway settings health-port=PORT`"
                )
            };
            self.listen(port).map_err(failed)?;
        }
        Ok(())
    }

    fn listen(&mut self, port: u16) -> io::Result<()> {
        let (sockets, registration) =
            self.sockets.open(format!("health {port}"), || bind(Protocol::Tcp, None, port..=port))?;
        let serve = |socket: socket2::Socket| {
            socket.set_nonblocking(true)?;
            let accepting = accept(TcpListener::from_std(socket.into())?, self.verdict.subscribe());
            Ok(AbortOnDropHandle::new(tokio::spawn(accepting)))
        };
        self.open = Some((port, sockets.into_iter().map(serve).collect::<io::Result<_>>()?, registration));
        Ok(())
    }
}

async fn accept(listener: TcpListener, verdict: watch::Receiver<Verdict>) {
    let mut answers = VecDeque::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ERROR_PAUSE).await;
            continue;
        };
        answers.retain(|answer: &AbortOnDropHandle<_>| !answer.is_finished());
        if answers.len() >= CONNECTIONS_MAX {
            answers.pop_front();
        }
        let answering = tokio::time::timeout(REQUEST_WITHIN, answer(stream, *verdict.borrow()));
        answers.push_back(AbortOnDropHandle::new(tokio::spawn(answering)));
    }
}

/// Every path gets the same answer.
async fn answer(mut stream: TcpStream, verdict: Verdict) -> io::Result<()> {
    let mut lines = BufReader::new((&mut stream).take(REQUEST_MAX_BYTES)).lines();
    let is_head = lines.next_line().await?.is_some_and(|line| line.starts_with("HEAD "));
    while lines.next_line().await?.is_some_and(|header| !header.is_empty()) {}
    let status = if verdict.is_some() { "503 Service Unavailable" } else { "200 OK" };
    let body = format!("{}\n", verdict.unwrap_or("ok"));
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all((head + if is_head { "" } else { &body }).as_bytes()).await
}
