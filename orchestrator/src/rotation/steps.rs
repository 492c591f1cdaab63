//! Carries out the steps of a key rotation on the leader, each as one or a few Raft commands.
//!
//! Never decides which one is next: `rules` does.

use futures_util::future::join_all;
use std::sync::Arc;

use super::rules::RotationStep;
use crate::engine::model::{Content, KeyRotation, SealedPart};
use crate::engine::{Command, Outcome, State};
use crate::pki::authority::Authority;
use crate::pki::seal::SealError;
use crate::pki::sealer::Sealer;
use crate::raft::{Applied, RaftHandle};

/// Carries out one step. `Err` describes why it changed nothing.
pub(super) async fn take(
    raft: &RaftHandle,
    sealer: &Arc<Sealer>,
    state: &State,
    step: RotationStep,
) -> Result<(), String> {
    match step {
        RotationStep::Draw => {
            let to = sealer.draw(|id| state.sealing().is_retired(id)).map_err(|e| e.to_string())?;
            tracing::info!(
                key = to,
                "generated a new sealing key, because the key prepared for this rotation was lost or invalidated; \
                 the rotation continues automatically"
            );
            propose(raft, Command::BeginKeyRotation { to }).await
        }
        RotationStep::Use(to) => {
            let digest_key = sealer.digest_key_for(state, &to).map_err(|e| e.to_string())?;
            tracing::info!(
                key = to,
                "every server has the new sealing key, so secrets are now encrypted with the new key"
            );
            propose(raft, Command::UseNewKey { to, digest_key }).await
        }
        RotationStep::Reseal { parts, keys } => {
            let mut commands = Vec::new();
            for part in parts {
                let content = resealed(sealer, state, &part, &keys).map_err(|e| e.to_string())?;
                commands.extend(content.map(|content| Command::Reseal { part, from: keys.from.clone(), content }));
            }
            let answers = join_all(commands.into_iter().map(|command| propose(raft, command))).await;
            // Any success is progress; the next step picks up the parts that failed.
            match answers.iter().any(Result::is_ok) {
                true => Ok(()),
                false => answers
                    .into_iter()
                    .find(Result::is_err)
                    .unwrap_or_else(|| Err("there is nothing to re-encrypt".to_owned())),
            }
        }
        RotationStep::Finish(to) => {
            propose(raft, Command::FinishKeyRotation { to: to.clone() }).await?;
            tracing::info!(key = to, "the sealing key was replaced");
            Ok(())
        }
    }
}

/// Re-encrypts one part with the new key; `None` if the part no longer exists.
fn resealed(
    sealer: &Sealer,
    state: &State,
    part: &SealedPart,
    keys: &KeyRotation,
) -> Result<Option<Content>, SealError> {
    match part {
        SealedPart::Authority => {
            state.authority().map(|authority| Authority::reseal(authority, sealer, &keys.to)).transpose()
        }
        SealedPart::Blob(digest) => {
            state.blob(digest).map(|blob| sealer.reseal(digest, &blob.content, &keys.to)).transpose()
        }
    }
}

async fn propose(raft: &RaftHandle, command: Command) -> Result<(), String> {
    match raft.propose(None, command).await {
        Ok(Applied { outcome: Outcome::Rejected(why), .. }) => Err(why.to_string()),
        Ok(Applied { outcome: Outcome::Done { changed: true, .. }, .. }) => Ok(()),
        Ok(_) => Err("the last attempt left the cluster state unchanged".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
