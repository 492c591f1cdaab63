//! Commands for sealing key rotation. No order of commands can make a secret undecryptable: a key is used only after
//! every server has announced it, and retired only when nothing is encrypted with it.

use std::sync::Arc;

use super::done;
use crate::model::sealing::RETIRED_KEPT;
use crate::model::{
    Authority, Blob, Content, EventKind, EventSubject, KeyRotation, RotationPhase, SealedPart, Sealing,
};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

/// The subject of key rotation events.
const SUBJECT: &str = "sealing-key";

/// Starts a rotation, or changes its target key while that key is not in use yet.
pub(super) fn begin(state: &mut State, to: &str) -> Outcome {
    let Some(used) = state.key_in_use().map(str::to_owned) else {
        return Outcome::Rejected(Rejection::NotFounded);
    };
    let present = state.sealing.rotation.clone();
    if present.as_ref().is_some_and(|r| r.to == to || r.phase == RotationPhase::Resealing) {
        return done(state, false);
    }
    if to.is_empty() || used == to || state.sealing.is_retired(to) {
        return Outcome::Rejected(Rejection::NoKeyRotation(to.to_owned()));
    }
    let sealing = Arc::make_mut(&mut state.sealing);
    match present {
        Some(earlier) => retire(sealing, earlier.to),
        None => sealing.rotations += 1,
    }
    sealing.rotation = Some(KeyRotation { from: used, to: to.to_owned(), phase: RotationPhase::Spreading });
    state.record(
        EventSubject::cluster(SUBJECT),
        EventKind::KeyRotationBegun,
        format!("the rotation to the new key {to} has started"),
    );
    done(state, true)
}

/// Switches encryption to the new key, if every server has it.
pub(super) fn use_new(state: &mut State, to: &str, digest_key: &Content) -> Outcome {
    let wrong = || Outcome::Rejected(Rejection::NoKeyRotation(to.to_owned()));
    let Some(rotation) = state.sealing.rotation.clone().filter(|r| r.to == to && !to.is_empty()) else {
        return wrong();
    };
    if rotation.phase == RotationPhase::Resealing {
        return done(state, false);
    }
    if digest_key.key_id() != Some(to) || state.servers.is_empty() {
        return wrong();
    }
    if let Some(server) = state.servers_without_key(to).next() {
        return Outcome::Rejected(Rejection::KeyNotSpread(server));
    }
    let sealing = Arc::make_mut(&mut state.sealing);
    sealing.digest_key = Some(digest_key.clone());
    sealing.rotation = Some(KeyRotation { phase: RotationPhase::Resealing, ..rotation });
    done(state, true)
}

/// Stores a re-encrypted part, if it is still encrypted with the old key.
pub(super) fn reseal(state: &mut State, part: &SealedPart, from: &str, content: &Content) -> Outcome {
    let to = state.sealing.rotation.as_ref().filter(|r| r.phase == RotationPhase::Resealing).map(|r| &r.to);
    if to.is_none() || content.key_id() != to.map(String::as_str) {
        return Outcome::Rejected(Rejection::NoKeyRotation(content.key_id().unwrap_or_default().to_owned()));
    }
    let changed = match part {
        SealedPart::Authority => {
            let present = state.authority.clone().filter(|authority| authority.key.key_id() == Some(from));
            present.map(|present| {
                state.authority = Some(Arc::new(Authority { key: content.clone(), ..(*present).clone() }))
            })
        }
        // The plaintext and digest are unchanged, so tasks that use the secret are not affected.
        SealedPart::Blob(digest) => {
            let present = state.blobs.get(digest).filter(|blob| blob.content.key_id() == Some(from)).cloned();
            present.map(|present| {
                state.blobs.insert(digest.clone(), Arc::new(Blob { content: content.clone(), ..(*present).clone() }));
            })
        }
    };
    done(state, changed.is_some())
}

/// Retires the old key, if nothing is encrypted with it any more.
pub(super) fn finish(state: &mut State, to: &str) -> Outcome {
    let rotation = state.sealing.rotation.clone();
    let Some(rotation) = rotation.filter(|r| r.to == to && r.phase == RotationPhase::Resealing) else {
        return Outcome::Rejected(Rejection::NoKeyRotation(to.to_owned()));
    };
    if state.sealed_with(&rotation.from).next().is_some() {
        return Outcome::Rejected(Rejection::StillSealed(rotation.from));
    }
    let sealing = Arc::make_mut(&mut state.sealing);
    sealing.rotation = None;
    let message = format!("the cluster now uses key {to}, and has retired the old key {}", rotation.from);
    retire(sealing, rotation.from);
    state.record(EventSubject::cluster(SUBJECT), EventKind::KeyRotated, message);
    done(state, true)
}

/// A removed server may know the pending key, so retire that key and have the leader generate another.
pub(super) fn server_removed(state: &mut State) {
    let spreading = state.sealing.rotation.clone().filter(|r| r.phase == RotationPhase::Spreading);
    if let Some(rotation) = spreading.filter(|r| !r.to.is_empty()) {
        let sealing = Arc::make_mut(&mut state.sealing);
        retire(sealing, rotation.to);
        sealing.rotation = Some(KeyRotation { to: String::new(), from: rotation.from, phase: rotation.phase });
    }
}

fn retire(sealing: &mut Sealing, key: String) {
    if key.is_empty() {
        return;
    }
    sealing.retired.push(key);
    let surplus = sealing.retired.len().saturating_sub(RETIRED_KEPT);
    sealing.retired.drain(..surplus);
}
