//! Forwards a published UDP port. Each client address is a flow that sticks to one endpoint until it is idle.
//!
//! Never queues: a reply that cannot be sent at once is dropped. Never rejects a new client: at the flow limit of the
//! port or of its project, the port's flows closest to expiry are evicted. `forwarder` spawns `Port::serve`.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use proto::endpoint::EndpointState;
use proto::sync::Mutex;
use tokio::net::UdpSocket;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Shared;
use super::datagram::{self, Caller, DATAGRAM_MAX_BYTES};
use super::flow_counts::Counted;

/// Idle timeout of a flow. `ruleset` makes conntrack remember it for longer.
pub(super) const IDLE: Duration = Duration::from_secs(180);
/// The same for a brief request and response. A server may still call back, as a telephone exchange does.
pub(super) const ANSWERED_IDLE: Duration = Duration::from_secs(120);
/// The same for a flow whose client has a newer one.
const REPLACED_IDLE: Duration = Duration::from_secs(10);
/// A flow that is active for longer than this no longer counts as a single request and response.
pub(super) const EXCHANGE_MAX: Duration = Duration::from_secs(2);
/// Concurrent flows per socket. Each costs a file descriptor and a task.
pub(super) const FLOWS_MAX: usize = 4_096;
/// Flows are evicted in batches, because the scan costs the same for one as for hundreds.
const FLOWS_ENDED: usize = FLOWS_MAX / 16;
/// How long a new flow's first packet waits for evicted flows to close.
const ROOM_WITHIN: Duration = Duration::from_millis(100);
/// Replies relayed in one batch, so that a busy flow does not starve others.
const REPLIES_PER_TURN: usize = 32;
/// Pause after a receive error.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// One socket of a published port.
#[derive(Debug)]
pub(super) struct Port {
    socket: UdpSocket,
    shared: Arc<Shared>,
    flows: Mutex<HashMap<Caller, Arc<Flow>>>,
    places: Arc<Semaphore>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// The association between one client address and one endpoint.
#[derive(Debug)]
struct Flow {
    client: Caller,
    endpoint: SocketAddr,
    socket: UdpSocket,
    begun: Instant,
    heard: Mutex<FlowActivity>,
    /// Notified when the flow's expiry moves earlier.
    shortened: Notify,
}

/// The inputs to a flow's expiry time.
#[derive(Debug, Clone, Copy)]
struct FlowActivity {
    last: Instant,
    answered: bool,
    replaced: bool,
    ended: bool,
}

impl Port {
    pub(super) fn new(
        socket: UdpSocket,
        shared: Arc<Shared>,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Arc<Port> {
        let places = Arc::new(Semaphore::new(FLOWS_MAX));
        Arc::new(Port { socket, shared, flows: Mutex::default(), places, tasks, stop })
    }

    /// Relays until stopped.
    pub(super) async fn serve(self: Arc<Port>, handed_over: CancellationToken) {
        loop {
            let received = tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                () = handed_over.cancelled() => return,
                received = datagram::receive(&self.socket) => received,
            };
            match received {
                Ok((packet, client)) => self.relay(&packet, client).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot receive UDP packets on a published port; retrying");
                    tokio::time::sleep(ERROR_PAUSE).await;
                }
            }
        }
    }

    /// Sends a packet on the client's flow. If the endpoint refuses it, retries once on a new flow.
    async fn relay(self: &Arc<Port>, packet: &[u8], client: Caller) {
        self.shared.note_use();
        for _ in 0..2 {
            let Some(flow) = self.flow(client).await else { return };
            flow.touch();
            match flow.socket.send(packet).await {
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => self.refused(&flow),
                _ => return,
            }
        }
    }

    /// The client's flow, a new one if its endpoint no longer takes packets.
    async fn flow(self: &Arc<Port>, client: Caller) -> Option<Arc<Flow>> {
        let known = self.flows.lock().get(&client).cloned();
        match known {
            Some(flow) if self.still_takes(flow.endpoint) => Some(flow),
            _ => self.open(client).await,
        }
    }

    /// A draining endpoint keeps its flows.
    fn still_takes(&self, endpoint: SocketAddr) -> bool {
        let route = self.shared.route.borrow();
        let zone = self.shared.zone.borrow();
        let state = zone.service(&route.service).and_then(|service| service.endpoint_state(endpoint.ip()));
        let takes = matches!(state, Some(EndpointState::Ready | EndpointState::Draining));
        takes && route.target == endpoint.port()
    }

    async fn open(self: &Arc<Port>, client: Caller) -> Option<Arc<Flow>> {
        let endpoint = self.shared.one_target()?;
        let counted = self.shared.flow_counts.add(&self.shared.route.borrow().service.project);
        if counted.is_excess() {
            self.make_room();
        }
        let place = match Arc::clone(&self.places).try_acquire_owned() {
            Ok(place) => place,
            Err(_) => {
                self.make_room();
                timeout(ROOM_WITHIN, Arc::clone(&self.places).acquire_owned()).await.ok()?.ok()?
            }
        };
        let socket = match self.shared.dialer.udp(client.from, endpoint).await {
            Ok(socket) => socket,
            Err(error) => {
                tracing::debug!(%endpoint, %error, "cannot forward UDP packets to a container");
                self.shared.balance.failed(endpoint.ip());
                return None;
            }
        };
        let begun = Instant::now();
        let heard = Mutex::new(FlowActivity { last: begun, answered: false, replaced: false, ended: false });
        let flow = Arc::new(Flow { client, endpoint, socket, begun, heard, shortened: Notify::new() });
        let before = self.flows.lock().insert(client, Arc::clone(&flow));
        if let Some(before) = before {
            before.shorten(|heard| heard.replaced = true);
        }
        self.tasks.spawn(Arc::clone(self).reply(Arc::clone(&flow), (place, counted)));
        Some(flow)
    }

    /// Evicts the flows that are closest to expiry.
    fn make_room(&self) {
        let mut flows = self.flows.lock();
        let mut ends: Vec<(Instant, Caller)> = flows.values().map(|flow| (flow.end(), flow.client)).collect();
        if ends.len() > FLOWS_ENDED {
            ends.select_nth_unstable(FLOWS_ENDED);
        }
        for (_, client) in ends.iter().take(FLOWS_ENDED) {
            if let Some(flow) = flows.remove(client) {
                flow.shorten(|heard| heard.ended = true);
            }
        }
    }

    /// Relays the endpoint's replies until the flow expires, is refused or is stopped, even after it was replaced.
    async fn reply(self: Arc<Port>, flow: Arc<Flow>, _places: (OwnedSemaphorePermit, Counted)) {
        loop {
            let end = flow.end();
            tokio::select! {
                () = self.stop.cancelled() => break,
                () = sleep_until(end) => if flow.end() <= Instant::now() { break },
                () = flow.shortened.notified() => {}
                ready = flow.socket.readable() => {
                    if ready.and_then(|()| flow.relay_replies(&self.socket)).is_err() {
                        self.refused(&flow);
                        return;
                    }
                }
            }
        }
        self.forget(&flow);
    }

    fn refused(&self, flow: &Arc<Flow>) {
        self.shared.balance.failed(flow.endpoint.ip());
        self.forget(flow);
    }

    fn forget(&self, flow: &Arc<Flow>) {
        let mut flows = self.flows.lock();
        if flows.get(&flow.client).is_some_and(|known| Arc::ptr_eq(known, flow)) {
            flows.remove(&flow.client);
        }
    }
}

impl Flow {
    fn touch(&self) {
        self.heard.lock().last = Instant::now();
    }

    fn answered(&self) {
        let mut heard = self.heard.lock();
        (heard.last, heard.answered) = (Instant::now(), true);
    }

    fn shorten(&self, change: impl FnOnce(&mut FlowActivity)) {
        change(&mut self.heard.lock());
        self.shortened.notify_one();
    }

    /// When the flow expires if no more packets arrive.
    fn end(&self) -> Instant {
        let heard = *self.heard.lock();
        let is_exchange = heard.answered && heard.last - self.begun <= EXCHANGE_MAX;
        match heard {
            FlowActivity { ended: true, .. } => self.begun,
            FlowActivity { replaced: true, last, .. } => last + REPLACED_IDLE,
            FlowActivity { last, .. } => last + if is_exchange { ANSWERED_IDLE } else { IDLE },
        }
    }

    /// Relays what has arrived. The buffer is on the stack: thousands of idle flows should not hold one each.
    fn relay_replies(&self, from: &UdpSocket) -> io::Result<()> {
        let mut packet = [0; DATAGRAM_MAX_BYTES];
        for _ in 0..REPLIES_PER_TURN {
            match self.socket.try_recv(&mut packet) {
                Ok(length) => {
                    self.answered();
                    if let Err(error) = datagram::answer(from, &packet[..length], self.client) {
                        tracing::debug!(client = %self.client.from, %error, "a UDP reply from a container was dropped");
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
