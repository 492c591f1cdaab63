//! `RotateSealingKey`: starts a rotation of the key that encrypts secrets, or reports its progress.

use proto::id::ServerId;
use proto::states::RotationState;
use proto::v1;
use tonic::Status;

use super::Api;
use crate::access::CallContext;
use crate::engine::model::RotationPhase;
use crate::engine::{Command, State};
use crate::membership::rules::View;
use crate::membership::view;
use crate::not_leader::not_leading;

// === impl Api ===

impl Api {
    pub(super) async fn rotate_key(
        &self,
        call: &CallContext,
        request: v1::RotateSealingKeyRequest,
    ) -> Result<v1::RotateSealingKeyResponse, Status> {
        self.read_barrier().await?;
        if self.raft.leadership().borrow().leading().is_none() {
            return Err(not_leading(&"this server is not the leader; try again in a moment"));
        }
        let state = self.present();
        if request.number == 0 {
            let to = match &state.sealing().rotation {
                // A rotation is already running: the command changes nothing, but the request is audited.
                Some(rotation) if !rotation.to.is_empty() => rotation.to.clone(),
                _ => {
                    let drawn = self.sealer.draw(|id| state.sealing().is_retired(id));
                    drawn.map_err(|e| Status::unavailable(e.to_string()))?
                }
            };
            self.change(call, request.request, Command::BeginKeyRotation { to }).await?;
        }
        let state = self.present();
        let newest = state.sealing().rotations;
        if request.number > newest || newest == 0 {
            return Err(Status::not_found(format!(
                "rotation {} of the sealing key does not exist; omit `number` to start a rotation",
                request.number
            )));
        }
        let number = if request.number == 0 { newest } else { request.number };
        let mut answer = rotation_view(&state, &view(&self.raft, &state), number);
        if answer.phase() != Some(RotationState::Done) {
            answer.problem.clone_from(&self.trouble.borrow());
        }
        Ok(answer)
    }
}

fn rotation_view(state: &State, seen: &View, number: u64) -> v1::RotateSealingKeyResponse {
    let waits = |ids: &mut dyn Iterator<Item = ServerId>| ids.map(|id| waits_for(state, seen, id)).collect::<Vec<_>>();
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let sealing = state.sealing();
    let mut answer = v1::RotateSealingKeyResponse {
        number,
        phase: RotationState::Done.to_string(),
        key: state.key_in_use().unwrap_or_default().to_owned(),
        contents: count(state.sealed_count()),
        ..v1::RotateSealingKeyResponse::default()
    };
    match &sealing.rotation {
        // A later rotation exists, so the requested one is done.
        _ if number < sealing.rotations => {}
        Some(rotation) => {
            answer.phase = match rotation.phase {
                RotationPhase::Spreading => RotationState::Spreading.to_string(),
                RotationPhase::Resealing => RotationState::Resealing.to_string(),
            };
            answer.key.clone_from(&rotation.to);
            answer.left = count(state.sealed_with(&rotation.from).count());
            if rotation.phase == RotationPhase::Spreading {
                answer.waits_for = waits(&mut state.servers_without_key(&rotation.to));
            }
        }
        None => {
            let old = sealing.retired.last().map(String::as_str).unwrap_or_default();
            answer.waits_for = waits(&mut state.servers_with_key(old));
            // Do not wait for an unreachable server: it deletes the old key when it returns.
            if answer.waits_for.iter().any(|server| !server.away) {
                answer.phase = RotationState::Forgetting.to_string();
            }
        }
    }
    answer
}

fn waits_for(state: &State, seen: &View, id: ServerId) -> v1::WaitsFor {
    v1::WaitsFor {
        server: id.to_string(),
        hostname: state.server(id).map(|server| server.info.hostname.clone()).unwrap_or_default(),
        away: seen.member(id).is_none_or(|member| member.silent.is_some()),
    }
}
