//! The node's side of a restore to a time. The node keeps no state for it: the leader says what was saved last.
//!
//! `agent_postgres::wal` knows the log's files. This module joins it to containers and to restic.

mod replay;
mod ship;

use proto::v1::restic_step::Command;
use proto::v1::{MirrorResult, ResticStep};

use super::pass_limits::PassLimits;
use super::restic::{self, Limits, Restic};
use super::step::{AGENT_TOO_OLD, LeaderStream, Result, StepContext, problem};
use super::storage::{Purpose, Storage};

/// Whether the step needs a container besides restic.
pub fn needs_database(step: &ResticStep) -> bool {
    match &step.command {
        Some(Command::Restore(wanted)) => !wanted.replay.is_empty(),
        other => matches!(other, Some(Command::WalShip(_))),
    }
}

/// Only a restore uses the mirror `name`.
pub async fn perform(
    context: &StepContext,
    limits: &PassLimits,
    storage: &Storage,
    name: &str,
    owner: &str,
    step: ResticStep,
    leader: LeaderStream,
) -> Result<MirrorResult> {
    let repository = step.repository.unwrap_or_default();
    let restic = Restic::new(storage, repository, Limits::ON_NODE, leader.outputs, &context.cancel).await?;
    match step.command {
        Some(Command::WalShip(order)) => {
            let wal = Some(Box::pin(ship::run(context, limits, storage, &restic, order)).await?);
            Ok(MirrorResult { wal, ..MirrorResult::default() })
        }
        Some(Command::Restore(wanted)) => {
            let mirror = storage.open(name, Purpose::Other, &context.cancel).await?;
            mirror.claim(owner).await?;
            let mut warnings = Vec::new();
            let replay_all = Box::pin(async {
                for order in &wanted.replay {
                    warnings.extend(replay::run(context, storage, &restic, &mirror.restored(), order).await?);
                }
                Ok(())
            });
            restic::restore(&restic, &mirror, &wanted, replay_all).await?;
            Ok(MirrorResult { warnings, ..MirrorResult::default() })
        }
        _ => Err(problem(AGENT_TOO_OLD)),
    }
}
