//! Asks nodes which port an image exposes, for routes that name none. Active only on the leader.
//!
//! `projection::gateway::unknown_ports` selects the tasks to ask about.

use std::time::Duration;

use futures_util::future::join_all;
use proto::v1;
use tokio_util::sync::CancellationToken;

use crate::engine::Command;
use crate::engine::model::Task;
use crate::engine::model::gateway::{GatewayChange, ImagePort};
use crate::engine::projection::gateway::unknown_ports;
use crate::raft::RaftHandle;
use crate::switchboard::Switchboard;

const LOOK_EVERY: Duration = Duration::from_millis(500);

pub async fn run(raft: RaftHandle, switchboard: Switchboard, stop: CancellationToken) {
    let mut states = raft.state();
    let rounds = async {
        loop {
            let (state, leads) = (states.borrow_and_update().clone(), raft.leadership().borrow().leading().is_some());
            let tasks = if leads { unknown_ports(&state) } else { Vec::new() };
            join_all(tasks.iter().map(|task| learn(&raft, &switchboard, task))).await;
            tokio::time::sleep(LOOK_EVERY).await;
            if tasks.is_empty() && states.changed().await.is_err() {
                return;
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// `None` if it must be asked again.
async fn learn(raft: &RaftHandle, switchboard: &Switchboard, task: &Task) -> Option<()> {
    let question = v1::ImageQuestion { task: Some(task.id.0), ..v1::ImageQuestion::default() };
    let port = switchboard.ask_images(task.node, vec![question]).await?.pop()?.lowest_port?;
    let port = ImagePort { spec_hash: task.spec_hash.clone(), port: u16::try_from(port).ok()? };
    let change = GatewayChange::SetImagePort { service: task.service.clone(), port };
    raft.propose(None, Command::ChangeGateway { change }).await.ok().map(drop)
}
