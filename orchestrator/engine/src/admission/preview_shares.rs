//! Keeps previews within a part of what all projects share, so that they cannot make another project's apply fail.
//!
//! A preview counts with the largest release that it still has, so that it can always return to that one.

use proto_model::command;
use proto_model::compat::versions::GIVING_WAY;
use proto_model::id::ProjectName;
use proto_model::limits::{DATA_NAME_OVERHEAD_BYTES, DATA_NAMES_MAX_BYTES};
use proto_model::pool::Pool;
use proto_model::spec::ProjectSpec;
use std::collections::BTreeSet;

use super::{pools, problem};
use crate::model::data::name_of;
use crate::networking::routes::{ROUTES_MAX_BYTES, weight};
use crate::outcome::FieldProblem;
use crate::state::State;

/// The previews of one project together get the cluster's limit divided by this.
const OF_ONE_PROJECT: (u64, &str) = (6, "a sixth");
/// The same for all previews.
const OF_ALL: (u64, &str) = (3, "a third");

type Measure = fn(&State, &ProjectSpec) -> u64;

/// Something of which the cluster has a limited sum.
struct Shared {
    what: &'static str,
    limit: u64,
    of_spec: Measure,
    /// Each preview has a share of a pool, which an admin can raise. That already bounds those of one project.
    is_pool: bool,
}

pub(super) fn admit(state: &State, spec: &ProjectSpec) -> Option<FieldProblem> {
    let parent = &state.preview(&spec.name).filter(|_| state.version() >= GIVING_WAY)?.parent;
    all_shared(state).into_iter().find_map(|shared| {
        let wanted = (shared.of_spec)(state, spec);
        let held = |name: &ProjectName| {
            let kept = state.project(name).into_iter().flat_map(|project| &project.releases);
            kept.map(|release| (shared.of_spec)(state, &release.spec)).max().unwrap_or(0)
        };
        if wanted <= held(&spec.name) {
            return None;
        }
        let exceeds = |(divisor, _): (u64, &str), of: Option<&ProjectName>| {
            let others =
                state.previews().filter(|(name, one)| **name != spec.name && of.is_none_or(|p| one.parent == *p));
            others.map(|(name, _)| held(name)).fold(wanted, u64::saturating_add) > shared.limit / divisor
        };
        let (whose, part, hint) = if !shared.is_pool && exceeds(OF_ONE_PROJECT, Some(parent)) {
            let list = command!("ctl preview list -p {}", parent);
            (format!("the previews of {parent}"), OF_ONE_PROJECT.1, format!("remove one of those that `{list}` shows"))
        } else if exceeds(OF_ALL, None) {
            ("the previews of all projects".to_owned(), OF_ALL.1, "remove another preview".to_owned())
        } else {
            return None;
        };
        let message = format!("{whose} would have more than {part} of the {} that a cluster may have", shared.what);
        Some(problem("services", &message, &format!("{hint}, or use fewer in this preview")))
    })
}

fn all_shared(state: &State) -> [Shared; 5] {
    let range = state.ranges().and_then(|ranges| ranges.nets()).map(|nets| nets.services);
    let counted = |what, limit, of_spec: Measure| Shared { what, limit, of_spec, is_pool: false };
    let pool = |what, pool, of_spec: Measure| Shared { what, limit: state.pool_limit(pool), of_spec, is_pool: true };
    [
        counted("volumes", DATA_NAMES_MAX_BYTES as u64, data_names),
        counted("routes", ROUTES_MAX_BYTES as u64, routes),
        counted("service addresses", range.map_or(u64::MAX, |range| 1 << (32 - range.prefix())), services),
        pool("configs and secrets", Pool::Files, files),
        pool("mounted secrets", Pool::MountedSecrets, mounted_secrets),
    ]
}

fn data_names(_: &State, spec: &ProjectSpec) -> u64 {
    let mounts = spec.services.values().flat_map(|service| &service.container.mounts);
    let names = BTreeSet::from_iter(mounts.filter_map(|mount| name_of(&spec.name, mount, &spec.volumes)));
    names.iter().map(|name| (name.len() + DATA_NAME_OVERHEAD_BYTES) as u64).sum()
}

fn routes(state: &State, spec: &ProjectSpec) -> u64 {
    weight(state.gateway(), spec.services.values().flat_map(|service| &service.routes), ROUTES_MAX_BYTES) as u64
}

fn services(_: &State, spec: &ProjectSpec) -> u64 {
    spec.services.len() as u64
}

fn files(state: &State, spec: &ProjectSpec) -> u64 {
    pools::files(state, &spec.name, Some(spec))
}

fn mounted_secrets(state: &State, spec: &ProjectSpec) -> u64 {
    pools::mounted_secrets(state, &spec.name, Some(spec))
}
