//! The reconciler: compares desired with observed state in an ordered list of passes.
//!
//! Level-triggered: it reads State and never an event, so startup, failover and normal operation share one code path.
//!
//! # The order of the passes
//! Every pass reads the same State, which does not show the changes that earlier passes have planned. A pass that
//! makes part of State obsolete therefore says so in a set on `Draft`, and it must run before the passes that read
//! that set:
//!
//! | set | written by | read by | what it prevents |
//! |---|---|---|---|
//! | `liveness_changed` | `liveness` | `fence`, `rollout`, `replicas` | acting on a node's old up or down status |
//! | `evicting` | `fence`, `volumes` | `rollout`, `replicas`, `lifecycle`, `removal` | relying on a task that this plan stops |
//! | `dependencies_met` | `dependencies` | `rollout`, `replicas` | waiting one more plan to start a service |
//! | `rolling_back` | `rollout` | `replicas` | creating tasks from a spec that this plan replaces |
//!
//! The order matters in two more ways:
//!
//! - The passes share one `Placer`. `liveness` takes the nodes that it marks down out of it before any task is placed.
//!   Each placement reserves capacity, so `rollout` gets scarce capacity before `replicas`. Both run once for each
//!   priority of projects, the highest first, and may add services of a lower one to `evicting`.
//!   `make_way` follows them, and looks at the slots for which they found no node. `overlap` gets what is left, for the
//!   slots that `rollout` has put into `overlapping`.
//! - A plan has a size limit, and the changes beyond it wait for the next plan. Lost nodes and expired leases come
//!   first, and garbage collection comes last.
//!
//! `orphans`, `moves::refill` and `reap` use neither the sets nor the `Placer`.

mod blob_references;
mod dependencies;
mod draft;
mod duplicates;
mod fence;
mod lifecycle;
mod liveness;
mod make_way;
mod misplaced;
mod moves;
mod orphans;
mod overlap;
mod reap;
mod removal;
mod replicas;
mod rollout;
mod slots;
mod volumes;
mod worklist;

use proto_model::revision::Time;

use super::plan::Plan;
use super::state::State;
use super::state::addresses::address_free_at;
use crate::liveness::lease::Leases;
use draft::Draft;

pub use crate::dependency::is_condition_met;
pub use draft::PLAN_MAX_CHANGES;
pub use overlap::OVERLAPPING_SLOTS_MAX;
pub use reap::BLOB_KEPT_MS;
pub use slots::{SlotProgress, progress};
pub use worklist::Worklist;

/// Computes the changes to make now. Deterministic.
pub fn reconcile(state: &State, leases: &Leases, now: Time) -> Plan {
    reconcile_listed(&Worklist::of_all(state), leases, now)
}

/// The same plan, at the cost of the nodes and of the services that are not settled.
pub fn reconcile_listed(work: &Worklist, leases: &Leases, now: Time) -> Plan {
    let mut draft = Draft::new(work, now);
    if work.state.is_paused() {
        // The nodes keep their sessions, so their status must stay true.
        if work.state.has_gone_back() {
            liveness::pass(&mut draft, leases, now);
        }
        return draft.finish();
    }
    liveness::pass(&mut draft, leases, now);
    fence::pass(&mut draft);
    volumes::pass(&mut draft);
    orphans::pass(&mut draft);
    dependencies::pass(&mut draft);
    for services in work.by_priority() {
        rollout::pass(&mut draft, &services, now);
        replicas::pass(&mut draft, &services);
        make_way::pass(&mut draft, &services);
    }
    overlap::pass(&mut draft);
    lifecycle::pass(&mut draft, now);
    moves::refill(&mut draft);
    removal::pass(&mut draft);
    reap::pass(&mut draft, now);
    draft.finish()
}

/// The next time at which `reconcile` could return a different plan for the same State, if any.
pub fn next_deadline(state: &State, leases: &Leases, now: Time) -> Option<Time> {
    next_deadline_listed(&Worklist::of_all(state), leases, now)
}

pub fn next_deadline_listed(work: &Worklist, leases: &Leases, now: Time) -> Option<Time> {
    let state = &work.state;
    let one_off = lifecycle::next_deadline(work, now);
    let retry = make_way::deadlines(work).filter(|at| *at > now).min();
    let others = fence::deadlines(work).chain(volumes::deadlines(state)).chain(moves::deadlines(work));
    let others = others.chain(removal::deadlines(work));
    let hosts = others.filter(|at| *at > now).min();
    let lease = liveness::deadlines(state, leases, now).filter(|at| *at > now).min();
    let rollout = rollout::next_deadline(work, now);
    let reap = reap::next_deadline(work, now);
    let address = state.nodes().filter_map(|n| address_free_at(state, n, now)).min();
    [lease, hosts, rollout, reap, one_off, retry, address].into_iter().flatten().min()
}
