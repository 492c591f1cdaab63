//! Keeps a project within its quota.
//!
//! A service counts with the most replicas that it may have, so autoscaling never meets the quota. A project that is
//! over a lowered quota can still be changed, but cannot grow. Previews that have no quota of their own share one as
//! large as their parent's.

use proto_model::command;
use proto_model::compat::versions::GIVING_WAY;
use proto_model::id::{ProjectName, ServiceName};
use proto_model::spec::{ProjectSpec, ServiceMode, ServiceSpec};

use crate::model::{Quota, Service};
use crate::outcome::FieldProblem;
use crate::placement::filter::{Bytes, Cpus, check_eligible};
use crate::state::State;

struct Resource {
    /// As in `ctl quota set --NAME`.
    name: &'static str,
    allowed: fn(&Quota) -> Option<u64>,
    /// What one replica may use; `None` if it has no limit.
    of_replica: fn(&ServiceSpec) -> Option<u64>,
    in_words: fn(u64) -> String,
}

const RESOURCES: [Resource; 3] = [
    Resource {
        name: "replicas",
        allowed: |q| q.replicas,
        of_replica: |_| Some(1),
        in_words: |n| format!("{n} replicas"),
    },
    Resource {
        name: "cpus",
        allowed: |quota| quota.cpu_millis,
        of_replica: |s| Some(s.container.limits.cpu_millis.filter(|n| *n > 0)?.max(s.reservations.cpu_millis)),
        in_words: |millis| format!("{} CPUs", Cpus(millis)),
    },
    Resource {
        name: "memory",
        allowed: |quota| quota.memory_bytes,
        of_replica: |s| Some(s.container.limits.memory_bytes.filter(|n| *n > 0)?.max(s.reservations.memory_bytes)),
        in_words: |bytes| format!("{} of memory", Bytes(bytes)),
    },
];

/// A service, and how many replicas of it count.
pub(crate) type Claim<'a> = (&'a ServiceName, &'a ServiceSpec, u64);

/// It is apart from the other rules, because an automatic rollback must not fail for it.
pub(crate) fn admit(state: &State, spec: &ProjectSpec) -> Option<FieldProblem> {
    check(state, &spec.name, || claims(state, spec))
}

/// For `ctl run`, which adds one container like those of `original`.
pub(crate) fn admit_one_off(state: &State, original: &Service) -> Option<FieldProblem> {
    let project = &original.key.project;
    check(state, project, || [present(state, project), vec![(&original.key.service, &*original.spec, 1)]].concat())
}

/// The replicas, CPU and memory that count against the project's quota now.
pub fn used(state: &State, project: &ProjectName) -> [u64; 3] {
    RESOURCES.map(|resource| sum(&resource, &present(state, project)))
}

pub(crate) fn describe(quota: &Quota) -> String {
    let limits = RESOURCES.iter().filter_map(|resource| (resource.allowed)(quota).map(resource.in_words));
    Vec::from_iter([format!("priority {}", quota.priority)].into_iter().chain(limits)).join(", ")
}

fn check<'a>(state: &State, project: &ProjectName, wanted: impl Fn() -> Vec<Claim<'a>>) -> Option<FieldProblem> {
    let quota = state.quota(project);
    RESOURCES.iter().find_map(|resource @ Resource { name, in_words, .. }| {
        let own = (resource.allowed)(&quota);
        let (allowed, of_others) = own.map(|own| (own, 0)).or_else(|| of_all_previews(state, project, resource))?;
        let (before, after) = (present(state, project), wanted());
        let [had, has] = [&before, &after].map(|claims| claims.iter().filter(|c| (resource.of_replica)(c.1).is_none()));
        if has.clone().map(|claim| claim.2).sum::<u64>() > had.map(|claim| claim.2).sum() {
            let (service, ..) = has.min_by_key(|claim| before.contains(claim))?;
            let message = format!("the project has a quota of {}, so `{service}` needs a limit", in_words(allowed));
            let hint =
                format!("set `deploy.resources.limits.{name}` (in a job, the limit keys are `cpus` and `mem_limit`)");
            return Some(FieldProblem { field: format!("services.{service}"), message, hint });
        }
        let grown = Some(sum(resource, &after)).filter(|total| *total > sum(resource, &before))?;
        let total = Some(grown.saturating_add(of_others)).filter(|total| *total > allowed).map(in_words)?;
        let message = match own {
            Some(_) => format!("the project could use {total}, but its quota is {}", in_words(allowed)),
            None => {
                format!("the previews could use {total} together, but their project's quota is {}", in_words(allowed))
            }
        };
        let hint = format!(
            "request fewer resources, or ask an admin to raise the quota with `{}`",
            command!("ctl quota set {} --{} LIMIT", state.settings_owner(project), name)
        );
        Some(FieldProblem { field: "services".to_owned(), message, hint })
    })
}

/// The quota of a preview's parent, and how much of it the other previews use.
fn of_all_previews(state: &State, project: &ProjectName, resource: &Resource) -> Option<(u64, u64)> {
    let parent = &state.preview(project).filter(|_| state.version() >= GIVING_WAY)?.parent;
    let allowed = (resource.allowed)(&state.quota(parent))?;
    let others = state.previews_of(parent).filter(|(other, _)| *other != project);
    Some((allowed, others.map(|(other, _)| sum(resource, &present(state, other))).fold(0, u64::saturating_add)))
}

fn present<'a>(state: &'a State, project: &ProjectName) -> Vec<Claim<'a>> {
    state.project(project).map(|project| claims(state, project.spec())).unwrap_or_default()
}

/// The services of `spec`, and the containers of `ctl run` that have not exited. A job counts as one run.
pub(crate) fn claims<'a>(state: &'a State, spec: &'a ProjectSpec) -> Vec<Claim<'a>> {
    let count = |service: &ServiceSpec| match &service.job {
        Some(job) if !job.every_node => 1,
        None if service.mode == ServiceMode::Replicated => service.replicas_max().into(),
        _ => state.nodes().filter(|node| check_eligible(service, node).is_ok()).count() as u64,
    };
    let has_exited = |s: &Service| state.tasks_of(&s.key).any(|task| task.is_complete() || s.gave_up(task));
    let one_offs = state.services_of(&spec.name).filter(|s| s.is_one_off() && state.job_run(&s.key).is_none());
    // A follower on a lost node must not keep its successor out.
    let is_dismissed = |s: &Service| s.is_follower() && state.tasks_of(&s.key).all(|task| !task.is_wanted());
    let running = one_offs.filter(|s| !s.removing && !has_exited(s) && !is_dismissed(s));
    let running = running.map(|s| (&s.key.service, &*s.spec, 1));
    spec.services.iter().map(|(name, service)| (name, service, count(service))).chain(running).collect()
}

fn sum(resource: &Resource, claims: &[Claim<'_>]) -> u64 {
    let each = claims.iter().map(|(_, spec, count)| (resource.of_replica)(spec).unwrap_or(0).saturating_mul(*count));
    each.fold(0, u64::saturating_add)
}
