//! Decides what an apply does with the deployed services that its file no longer has, and what it says about them.
//!
//! They stay unless the apply prunes. A Git source with `prune` removes only those that its own commits have had.

use proto_model::command;
use proto_model::compat::versions::RENAMES;
use proto_model::duplicate_routes::{overlaps, without};
use proto_model::id::{ServiceKey, ServiceName};
use proto_model::inventory::describe;
use proto_model::spec::ProjectSpec;
use std::collections::BTreeSet;

use super::release;
use crate::admission::data::held::{self, Fate};
use crate::command::{ApplyContext, Omitted};
use crate::git::sources::how_to_remove;
use crate::model::service::volumes_used;
use crate::model::source::Source;
use crate::model::{Origin, Project, Service};
use crate::notice::{NoticeKind, Notices};
use crate::outcome::FieldProblem;
use crate::state::State;
use crate::words::first_few;

pub(super) struct Leftovers<'a> {
    /// Before the apply.
    pub state: &'a State,
    pub file: &'a ProjectSpec,
    /// Present if it is the one that applies.
    source: Option<&'a Source>,
    pub kept: BTreeSet<ServiceName>,
    pub removed: BTreeSet<ServiceName>,
    /// The apply itself asks for pruning.
    pub prunes_all: bool,
}

impl<'a> Leftovers<'a> {
    pub(super) fn of(
        state: &'a State,
        file: &'a ProjectSpec,
        omitted: Omitted,
        context: &ApplyContext,
    ) -> Leftovers<'a> {
        let source = state.source(&file.name).filter(|_| context.source_warnings.is_some()).map(|source| &**source);
        let deployed = state.project(&file.name).into_iter().flat_map(|present| present.spec().services.keys());
        let has_left = |name: &&ServiceName| {
            !file.services.contains_key(*name) && (omitted != Omitted::Untouched || context.leftovers.contains(*name))
        };
        // The commit that runs may be older than some of the source's services.
        let pruning = source.filter(|source| source.settings.prune && !source.running().is_some_and(|a| a.is_redeploy));
        let (removed, kept) = deployed.filter(has_left).cloned().partition(|name| match omitted {
            Omitted::Pruned => true,
            Omitted::Kept => pruning.is_some_and(|source| source.own_services.contains(name)),
            Omitted::Untouched => false,
        });
        Leftovers { state, file, source, kept, removed, prunes_all: omitted == Omitted::Pruned }
    }

    fn present(&self) -> Option<&'a Project> {
        self.state.project(&self.file.name).map(|project| &**project)
    }

    fn key(&self, service: &ServiceName) -> ServiceKey {
        ServiceKey { project: self.file.name.clone(), service: service.clone() }
    }

    fn services(&self, names: &BTreeSet<ServiceName>) -> Vec<&'a Service> {
        names.iter().filter_map(|name| self.state.service(&self.key(name))).map(|service| &**service).collect()
    }

    /// The file's spec, with the services that stay.
    pub(super) fn with_kept(&self, notices: &mut Notices) -> ProjectSpec {
        let mut whole = self.file.clone();
        let Some(before) = self.present().map(Project::spec) else { return whole };
        for (name, service) in before.services.iter().filter(|(name, _)| self.kept.contains(*name)) {
            let is_scheduled = service.job.as_ref().is_some_and(|job| !job.schedules.is_empty());
            let (what, stays) =
                if is_scheduled { ("job", "still runs on its schedule") } else { ("service", "stays deployed") };
            let text =
                format!("{what} `{name}` is not in the file any more and {stays}; `ctl apply --prune` removes it");
            notices.add(NoticeKind::Leftover, [text]);
            for (key, volume) in volumes_used(service, &before.volumes) {
                let policy = before.copies.get(&key).filter(|_| !whole.volumes.contains_key(&key));
                whole.copies.extend(policy.map(|policy| (key.clone(), policy.clone())));
                whole.volumes.entry(key).or_insert(volume);
            }
            whole.networks.extend(service.networks.iter().cloned());
            whole.services.insert(name.clone(), service.clone());
        }
        whole
    }

    /// No file has declared that these services share their data.
    pub(super) fn second_writers(&self) -> Vec<FieldProblem> {
        let mut problems = Vec::new();
        for old in self.services(&self.kept).into_iter().filter(|_| self.state.version >= RENAMES) {
            problems
                .extend(held::new_writers(self.state, self.file, old).into_iter().map(|(new, data)| FieldProblem {
                field: format!("services.{new}.volumes"),
                message: format!(
                    "`{new}` would write to {} beside `{}`, which is not in the file any more but is still deployed, \
                     and two writers would corrupt it",
                    describe(&data),
                    old.key.service
                ),
                hint: self.remedy(&old.key.service),
            }));
        }
        let heirs = held::beside_writers(self.state, self.file).into_iter();
        problems.extend(heirs.filter(|_| self.state.version >= RENAMES).map(|(new, path, other)| FieldProblem {
            field: format!("services.{new}.volumes"),
            message: format!("`{other}` would write to the anonymous volume that `{new}` gets at {path}, and two writers would corrupt it"),
            hint: format!("give `{new}` another volume at {path}, or take it out of the file"),
        }));
        problems
    }

    /// `whole` has the services that stay.
    pub(super) fn add_notices(&self, whole: &ProjectSpec, notices: &mut Notices) {
        let (state, file) = (self.state, self.file);
        let kept = self.services(&self.kept).into_iter().filter_map(|old| Some((old, self.fate_of_kept(old)?)));
        let all = kept.chain(self.services(&self.removed).into_iter().map(|old| (old, Fate::Removed)));
        let all = all.filter(|_| state.policy(&file.name).protects_data);
        notices.add(NoticeKind::DataOfLeftover, all.flat_map(|(old, fate)| held::left_behind(state, file, old, fate)));
        let Some(present) = self.present().filter(|_| !self.kept.is_empty()) else { return };
        for pair in without(overlaps(whole), &overlaps(present.spec())) {
            let Some(old) = pair.services.into_iter().find(|name| self.kept.contains(*name)) else { continue };
            let text = format!("`{old}` is not in the file any more, but still has a route for {}", pair.host);
            notices.add(NoticeKind::RouteOfLeftover, [format!("{text}; {}", self.remedy(old))]);
        }
    }

    /// `None` for one that a person has deployed beside the source's services.
    fn fate_of_kept(&self, old: &Service) -> Option<Fate> {
        let Some(source) = self.source.filter(|source| !source.own_services.is_empty()) else {
            return Some(Fate::Dropped);
        };
        match (source.own_services.contains(&old.key.service), source.leftovers.contains(&old.key.service)) {
            (true, false) => Some(Fate::Dropped),
            (false, true) => None,
            _ => Some(Fate::StillAbsent),
        }
    }

    /// Rewords the problems that the file would not have by itself. Their advice would be about a service that it lacks.
    pub(super) fn blame(&self, mut whole: ProjectSpec, mut problems: Vec<FieldProblem>) -> Vec<FieldProblem> {
        let Some(first) = self.kept.first() else { return problems };
        whole.services.retain(|name, _| !self.kept.contains(name));
        let of_file = release::problems(self.state, self.present(), &whole, &Origin::Applied);
        for problem in problems.iter_mut().filter(|problem| of_file.iter().all(|own| own.field != problem.field)) {
            let is_of = |name: &&ServiceName| problem.field.starts_with(&format!("services.{name}."));
            let is_named = |name: &&ServiceName| is_of(name) || problem.message.contains(&format!("{name}`"));
            let Some(old) = self.kept.iter().find(is_named).or((problem.field == "services").then_some(first)) else {
                continue;
            };
            let (names, hint) = (first_few(self.kept.iter().map(|name| format!("`{name}`")), 3), self.remedy(old));
            let field = if is_of(&old) { "services".to_owned() } else { problem.field.clone() };
            let fault = problem.message.split("; ").next().unwrap_or_default();
            let message = format!("the file no longer has {names}, but that stays deployed and is in the way: {fault}");
            *problem = FieldProblem { field, message, hint };
        }
        problems
    }

    fn remedy(&self, old: &ServiceName) -> String {
        match self.source {
            Some(source) => how_to_remove(source, &self.key(old)),
            None => format!(
                "to replace it in one release, apply the whole file with --prune, which keeps all volumes; or first run `{}`",
                command!("ctl delete service {}", self.key(old))
            ),
        }
    }
}
