//! The single writer of State: one command, one outcome. Total: there is no command without an outcome.
//!
//! One file per family of commands. No side effects outside State.

mod alert_queue;
#[cfg(test)]
mod alert_queue_tests;
mod alerts;
mod artifact;
mod audit;
mod author;
mod backup_targets;
mod calls;
mod canary;
mod canary_start;
mod claims;
#[cfg(test)]
mod clock_tests;
mod clocks;
mod completions;
mod conditions;
mod console;
#[cfg(test)]
mod console_tests;
mod copy_policies;
mod doubts;
#[cfg(test)]
mod event_tests;
#[cfg(test)]
mod export_tests;
mod exports;
mod failover;
mod follower;
mod gateway;
#[cfg(test)]
mod host_path_tests;
mod identity;
#[cfg(test)]
mod identity_tests;
mod image;
mod image_records;
#[cfg(test)]
mod image_tests;
mod image_updates;
mod incidents;
#[cfg(test)]
mod issuer_tests;
mod issuers;
mod jobs;
#[cfg(test)]
mod label_tests;
mod leftovers;
mod lifecycle;
mod maintenance;
mod middlewares;
mod names;
mod node;
#[cfg(test)]
mod node_tests;
#[cfg(test)]
mod notice_tests;
mod one_off;
mod partial;
mod plan;
#[cfg(test)]
mod pool_tests;
mod predecessor;
mod preview;
mod project;
mod project_settings;
mod recovery;
mod refusal;
#[cfg(test)]
mod registration_tests;
mod release;
mod release_sources;
mod request;
mod restricted;
mod rollout;
mod rollout_start;
mod scaling;
mod sealing;
#[cfg(test)]
mod sealing_tests;
mod server;
#[cfg(test)]
mod shipping_tests;
mod source;
mod source_release;
mod stand_ins;
mod status;
mod steer;
mod undo;
#[cfg(test)]
mod variable_tests;
mod variables;
mod volume;
#[cfg(any(test, feature = "world"))]
pub mod world;

use crate::admission::pools;
use crate::command::{Command, Omitted, Stamped};
use crate::model::{Blob, Content};
use crate::outcome::{Outcome, Rejection};
use crate::state::{POOLS, PRESENT_WALL, STATE_VERSION, State};
use proto_model::compat::versions::{REQUESTS_BY_CALLER, UNATTENDED};
use std::sync::Arc;

pub use crate::lineage::COUNTER_MAX;
pub use alert_queue::QUEUE_MAX;
pub use backup_targets::TARGETS_MAX;
pub use console::TOKENS_MAX;
pub use identity::EXPIRED_TOKEN_KEPT_MS;
pub use jobs::{CAUSE_MAX_BYTES, CONTAINER_KEPT_MAX_MS, FIRED_RANGES_MAX, OVERLAPPING_MAX, RUNS_KEPT};
pub use middlewares::NAMED_MAX;
pub use recovery::trust_nodes_since;
pub use source_release::limited as limit_warnings;
pub use variables::REMOVED_VARIABLES_KEPT;

/// Why a change of a plan was not made.
type Refused = &'static str;

/// Applies one command. The same State and command give the same State and outcome on every server.
pub fn apply(state: &mut State, stamped: &Stamped) -> Outcome {
    // Older State versions used the highest wall time seen so far instead of the leader's current one.
    let now = (state.version >= PRESENT_WALL).then_some(stamped.wall);
    let request = request::of(stamped);
    let by_caller = state.version >= REQUESTS_BY_CALLER;
    if let Some(outcome) = request.and_then(|request| state.clients.recall(request, by_caller)) {
        return outcome;
    }
    let jump_ms = state.unseen_jump_ms(stamped.at, stamped.wall);
    state.clock = state.clock.max(stamped.at);
    state.wall = now.unwrap_or(state.wall.max(stamped.wall));
    state.revision.0 += 1;
    clocks::follow(state, jump_ms);
    let (services, before) = (state.services.clone(), predecessor::Before::of(state));
    let release = author::release_of(state, &stamped.command);
    let refusal = refuse_upload(state, stamped).or_else(|| source::refuse_outdated(state, stamped));
    let refusal = refusal.or_else(|| predecessor::refuse(state, stamped));
    let confined = author::project_of(&stamped.command).filter(|project| state.policy(project).restricts_admins);
    let within = confined.or(stamped.by.as_ref().and_then(|by| by.project.as_ref()));
    let mut outcome = refusal.unwrap_or_else(|| match within {
        Some(project) => restricted::within(state, project, &stamped.command, dispatch),
        None => dispatch(state, &stamped.command),
    });
    jobs::follow_services(state, &services);
    if let Some(by) = &stamped.by {
        author::record(state, by, &stamped.command, release);
        source::follow(state, by, &stamped.command, &outcome);
        audit::record(state, by, &stamped.command, &outcome);
    }
    let services = state.services.clone();
    predecessor::follow(state, &before, stamped, &mut outcome);
    // That removes the previews of a deleted project, which may have jobs.
    jobs::follow_services(state, &services);
    if let Some(request) = request {
        state.clients.remember(request, &outcome, by_caller);
    }
    #[cfg(debug_assertions)]
    {
        let broken = crate::state::invariant::violations(state);
        assert!(broken.is_empty(), "after {:?}: {broken:#?}", stamped.command);
    }
    outcome
}

/// What the servers store for themselves, such as certificates, has no caller and is never refused.
fn refuse_upload(state: &State, stamped: &Stamped) -> Option<Outcome> {
    let (Command::PutBlob { digest, content, .. }, Some(by)) = (&stamped.command, &stamped.by) else { return None };
    let problem = pools::admit_uploads(state, by.project.as_ref(), &[(digest.clone(), content.size())])?;
    Some(Outcome::Rejected(Rejection::Inadmissible(vec![problem])))
}

fn dispatch(state: &mut State, command: &Command) -> Outcome {
    if let Command::RaiseVersion { to } = command {
        return raise_version(state, *to);
    }
    // `version()` walks the whole command, so skip it when State is already at the newest version.
    if state.version < STATE_VERSION && command.version() > state.version {
        return Outcome::Rejected(Rejection::TooNew { needed: command.version(), present: state.version });
    }
    if let Some(refusal) = recovery::refuse_while_paused(state, command).or_else(|| preview::refuse(state, command)) {
        return refusal;
    }
    match command {
        Command::Bootstrap { cluster, ranges } => {
            if state.cluster.is_some() {
                return Outcome::Rejected(Rejection::AlreadyBootstrapped);
            }
            state.cluster = Some(*cluster);
            state.ranges = Some(*ranges);
            done(state, true)
        }
        // Encrypted before a key rotation but applied after it: no server could decrypt it.
        Command::PutBlob { content: Content::Sealed { key_id, .. }, .. } if state.sealing.is_retired(key_id) => {
            Outcome::Rejected(Rejection::KeyRetired(key_id.clone()))
        }
        Command::PutBlob { digest, kind, content } => {
            let blob = Blob {
                digest: digest.clone(),
                kind: *kind,
                content: content.clone(),
                put_at: state.clock,
                uploaded_for: state.blob(digest).map(|known| known.uploaded_for.clone()).unwrap_or_default(),
                modified: state.revision,
            };
            let changed = state.blobs.insert(digest.clone(), Arc::new(blob)).is_none();
            done(state, changed)
        }
        Command::PutProject { spec, expected_release, prune } => {
            project::put(state, spec, *expected_release, Omitted::of_prune(*prune), None, &Default::default())
        }
        Command::PutRelease { spec, expected_release, omitted, source, context, .. } => {
            let outcome = project::put(state, spec, *expected_release, *omitted, source.as_ref(), context);
            if matches!(outcome, Outcome::Project { .. }) {
                preview::after_release(state, &spec.name);
            }
            outcome
        }
        Command::DeleteProject { project, volumes, expected_release } => {
            preview::delete(state, project, *volumes, *expected_release)
        }
        Command::DeleteService { service } => {
            jobs::cancel(state, service).unwrap_or_else(|| project::delete_service(state, service))
        }
        Command::ScaleService { service, replicas } => project::scale(state, service, *replicas),
        Command::ChangeLifecycle { project, services, action, message } => match message {
            Some(message) => maintenance::stop(state, project, services, *action, message),
            None => lifecycle::change(state, project, services, *action),
        },
        Command::Run { service, name, options } if state.job(service).is_some() => {
            jobs::run(state, service, name, options)
        }
        Command::Run { service, name, options } => one_off::run(state, service, name, options),
        Command::SteerRollout { service, how } => steer::by_operator(state, service, *how),
        Command::StepLoad { steps } => steer::by_load(state, steps),
        Command::UndoProject { project, to } => undo::project(state, project, *to),
        Command::ChangeAlerts { change } => alerts::change(state, change),
        Command::ChangeExport { name, change } => exports::change(state, name, change),
        Command::ChangeSource { project, change } => {
            let before = state.source(project).cloned();
            let outcome = source::change(state, project, change);
            before.iter().for_each(|before| preview::follow_source(state, project, before));
            outcome
        }
        Command::ChangePreview { parent, change } => preview::change(state, parent, change),
        Command::ChangeImages { change } => image_updates::change(state, change),
        Command::ConfigureNetwork { change } => calls::configure(state, change),
        Command::ChangeSetAside { change } => volume::deleted::change(state, change),
        Command::ChangeConsole { change } => console::change(state, change),
        Command::StepJobs { steps } => jobs::step(state, steps),
        Command::ChangeCopies { change } => volume::change_copies(state, change, follower::create),
        // Unreachable: handled before the version check above.
        Command::RaiseVersion { .. } => done(state, false),
        Command::RegisterNode { info } => node::register(state, info),
        Command::NoteClaim { node, machine, address, verdict } => {
            claims::note(state, *node, machine.as_ref(), *address, *verdict)
        }
        Command::ReportStatuses { node, reports } => {
            recovery::lineage::follow_statuses(state, *node, reports);
            status::report(state, *node, reports)
        }
        Command::SettleImage { task, id, digest } => image::settle(state, *task, id, digest),
        Command::NoteNodeRevert { node } => conditions::note_revert(state, *node),
        Command::NoteNodeMark { node, mark } => conditions::note_mark(state, *node, *mark),
        Command::ReportConditions { node, conditions } => {
            let outcome = conditions::report(state, *node, conditions);
            recovery::lineage::follow_orphans(state, *node);
            outcome
        }
        Command::ApplyPlan { plan } => plan::apply_plan(state, plan),
        Command::FoundAuthority { authority } => identity::create_authority(state, authority),
        Command::PutToken { token } => identity::put_token(state, token),
        Command::RevokeToken { id } => identity::revoke_token(state, *id),
        Command::NoteTokenUse { id } => issuers::note_use(state, *id),
        Command::Enrol { token, hash, who, key } => identity::enrol(state, *token, hash, *who, key),
        Command::RevokeIdentity { subject } => identity::revoke(state, subject),
        Command::NoteAccess { note } => audit::note(state, note),
        Command::PutServer { info } => server::put(state, info),
        Command::PromoteServer { id } => server::promote(state, *id),
        Command::RemoveServer { id } => server::remove(state, *id),
        Command::BeginKeyRotation { to } => sealing::begin(state, to),
        Command::UseNewKey { to, digest_key } => sealing::use_new(state, to, digest_key),
        Command::Reseal { part, from, content } => sealing::reseal(state, part, from, content),
        Command::FinishKeyRotation { to } => sealing::finish(state, to),
        Command::LabelNode { node, set, remove, expected } => node::label(state, *node, set, remove, *expected),
        Command::RemoveNode { node } => node::remove(state, *node),
        Command::DrainNode { node, draining } => failover::drain(state, *node, *draining),
        Command::Rebalance { moves } => failover::rebalance(state, moves),
        Command::ConfirmLost { node } => failover::confirm_lost(state, *node),
        Command::ConfigureCluster { lost_after_ms, auto_rebalance } => {
            failover::configure(state, *lost_after_ms, *auto_rebalance)
        }
        Command::ChangeGateway { change } => gateway::change(state, change),
        Command::RenewLeases { node } => failover::renew_leases(state, *node),
        Command::Recover { step } => recovery::step(state, step),
        Command::NoteMismatch { id, index } => server::note_mismatch(state, *id, *index),
        Command::NoteServerClone { id, address } => server::note_clone(state, *id, address),
        Command::NoteServerRevert { id } => server::note_revert(state, *id),
        Command::NoteClocks { jumped_ms, differences } => clocks::note(state, *jumped_ms, differences),
        Command::NoteLeader { id } => failover::note_leader(state, *id),
        Command::ChangeVolume { volume, action } => volume::change(state, volume, *action),
        Command::ReportInventory { node, inventory } => volume::report_inventory(state, *node, inventory),
        Command::ChangeArtifact { project, change } => artifact::change(state, project, change),
        Command::ChangeSettings { project, change } => project_settings::change(state, project.as_ref(), change),
        Command::GrantVolume { project, name, grantee, granted } => {
            volume::grant(state, project, name, grantee, *granted)
        }
    }
}

/// Raises the State version; never lowers it.
fn raise_version(state: &mut State, to: u32) -> Outcome {
    if to > STATE_VERSION {
        return Outcome::Rejected(Rejection::TooNew { needed: to, present: STATE_VERSION });
    }
    let changed = to > state.version;
    let had_inventories = state.has_inventories();
    if state.version < POOLS && to >= POOLS {
        state.give_events_their_projects();
        conditions::make_room_for_registrations(state);
    }
    if state.version < UNATTENDED && to >= UNATTENDED {
        source_release::migrate(state);
    }
    state.version = state.version.max(to);
    if state.has_inventories() && !had_inventories {
        volume::migrate(state);
    }
    completions::assume_present_data(state);
    done(state, changed)
}

/// The plain success outcome.
fn done(state: &State, changed: bool) -> Outcome {
    Outcome::Done { revision: state.revision, changed }
}
