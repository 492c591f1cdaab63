//! Holds the agent back while its directory may be a copy of another host's, until a server has admitted this machine.
//!
//! # Guarantees
//! Meanwhile no container is started, no tunnel is opened and nothing is reported. A refused machine stops the node's
//! containers, and removes none.

use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::protocol::DataplaneDir;
use agent_dataplane::publish::publish;
use proto::hint::CommandLine;
use proto::id::NodeId;
use proto::machine::{MachineClaim, clone_remedy};
use proto::machine_file::{MachineFile, this_machine};
use proto::peer::explain_status;
use proto::v1;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use crate::admission::{Admission, Answer, Next};
use crate::clock::Clock;
use crate::config::Config;
use crate::fingerprint::address_towards;
use crate::halt::stop_all;
use crate::identity;
use crate::ledger::Ledger;
use crate::link::Link;
use crate::runtime::ContainerRuntime;

const ASK_EVERY: Duration = Duration::from_secs(2);
const FEED_WATCHDOG_EVERY: Duration = Duration::from_secs(5);

pub(super) struct Claimant<'a> {
    pub(super) node: NodeId,
    pub(super) config: &'a Config,
    pub(super) ledger: &'a Ledger,
    pub(super) link: &'a Link,
    pub(super) runtime: &'a Arc<dyn ContainerRuntime>,
    pub(super) status: &'a watch::Sender<String>,
}

impl Claimant<'_> {
    /// Returns when the node may start. `was_refused`: a session has just been refused, whatever the disk says.
    pub(super) async fn until_admitted(&self, was_refused: bool) {
        let (file, clock) = (MachineFile::read(self.ledger.dir()), Clock::real());
        let Some(admission) = Admission::begin(file.as_ref(), &this_machine(), was_refused, clock.now()) else {
            return self.ledger.keep_machine(None);
        };
        let feed_watchdog = async {
            loop {
                self.config.watchdog.beat();
                sleep(FEED_WATCHDOG_EVERY).await;
            }
        };
        tokio::select! {
            () = self.keep_asking(admission, clock) => {}
            () = feed_watchdog => {}
        }
    }

    async fn keep_asking(&self, mut admission: Admission, clock: Clock) {
        let mut has_stopped = false;
        loop {
            if admission.was_refused() && !has_stopped {
                has_stopped = self.stop_node().await;
            }
            let answer = self.ask(admission.was_refused()).await;
            let (why, is_clone) = match admission.next(answer, clock.now()) {
                Next::Start => return self.ledger.keep_machine(None),
                Next::StartInDoubt => {
                    return tracing::warn!("no server says whether this host is a clone; starting its containers");
                }
                Next::Refused(why) => {
                    self.ledger.keep_machine(Some(&why));
                    (why, true)
                }
                Next::Wait(why) => (why, false),
            };
            if *self.status.borrow() != why {
                let remedy = is_clone.then(|| clone_remedy(&self.node.to_string(), &CommandLine::default()));
                tracing::error!(remedy, "no container is started: {why}");
            }
            publish(self.status, why);
            sleep(ASK_EVERY).await;
        }
    }

    async fn ask(&self, was_refused: bool) -> Answer {
        let servers = self.ledger.servers().unwrap_or_default();
        let address = self.config.advertised.address.or_else(|| address_towards(&servers));
        let request = v1::ClaimNodeRequest {
            node: self.node.to_string(),
            claim: Some((&MachineClaim { machine: this_machine(), was_refused }).into()),
            address: address.map(|address| address.to_string()).unwrap_or_default(),
        };
        let answer = match timeout(self.link.welcome_within(), self.link.client().claim_node(request)).await {
            Ok(Ok(_)) => Answer::Admitted,
            Ok(Err(status)) => answer_of(&status),
            Err(_) => Answer::Unreachable("the server did not answer in time".to_owned()),
        };
        let Answer::Unreachable(why) = answer else { return answer };
        self.link.pass_over();
        // An old image has an expired certificate, with which the servers cannot even be asked.
        match matches!(self.link, Link::Remote(_)) && !identity::is_known(self.ledger) {
            true => Answer::Wait(format!("this host may be a clone, and its certificate has expired: {why}")),
            false => Answer::Unreachable(why),
        }
    }

    /// Stops what ran before the refusal. False if that has to be tried again.
    async fn stop_node(&self) -> bool {
        let stopped = match self.ledger.assignments().ok().and_then(|set| set.whole()) {
            Some(set) => stop_all(Arc::clone(self.runtime), &set, false).await.map_err(|error| error.to_string()),
            None => Ok(()),
        };
        let remove = async { agent_dataplane::program::remove(&DataplaneDir::open(self.ledger.dir())?).await };
        let outcome = stopped.and(remove.await.map_err(|error| error.to_string()));
        outcome.inspect_err(|error| tracing::warn!(error, "cannot stop this clone's containers and tunnels")).is_ok()
    }
}

fn answer_of(status: &Status) -> Answer {
    match status.metadata().get(proto::NODE_HELD) {
        Some(word) if word == proto::NODE_HELD_CLONE => Answer::Clone(status.message().to_owned()),
        Some(_) => Answer::Wait(status.message().to_owned()),
        // The node was removed or revoked, so its tasks run elsewhere.
        None if status.code() == Code::Unauthenticated => Answer::Wait(explain_status(status)),
        None if status.code() == Code::Unimplemented => Answer::NotUnderstood,
        None => Answer::Unreachable(explain_status(status)),
    }
}
