//! What operators do: they apply edited files, stop, scale and delete, and decide about copies of data.

use orchestrator::engine::command::VolumeAction;
use orchestrator::engine::model::{Grantee, LifecycleAction};
use orchestrator::engine::{Command, Outcome, Steer};
use proto::id::{ProjectName, ServiceKey};
use std::collections::BTreeSet;

use super::edits::{self, PROJECTS, one};
use super::trouble::Trouble;
use super::{DataWorld, FOREIGN_CONTAINERS, mounts};

impl DataWorld {
    pub(super) fn apply_file(&mut self) {
        let name = self.some_project();
        let hostnames = Vec::from_iter(self.state.nodes().map(|node| node.info.hostname.clone()));
        let (file, kinds) = match self.state.project(&name) {
            Some(project) => {
                let mut file = (**project.spec()).clone();
                let count = self.rng.range(1, 2);
                let kinds =
                    Vec::from_iter((0..count).filter_map(|_| edits::edit(&mut self.rng, &mut file, &hostnames)));
                (file, kinds)
            }
            None => (edits::new_file(&mut self.rng, name), Vec::new()),
        };
        for (service, spec) in &file.services {
            let mounted = mounts::of(&file.name, &spec.container, &file.volumes);
            let flag = |set, text| if set { text } else { "" };
            let words = mounted
                .iter()
                .map(|m| format!("{}{}{}", m.name, flag(!m.writes, ":ro"), flag(m.external, ":external")));
            self.say(format_args!("file: {}/{service} mounts {:?}", file.name, Vec::from_iter(words)));
        }
        let command = Command::PutProject { spec: Box::new(file), expected_release: None, prune: true };
        let outcome = self.commit(command);
        self.say(format_args!("apply after {kinds:?}: {outcome:?}"));
        match outcome {
            Outcome::Rejected(_) => self.seen.count(Trouble::ApplyRefused),
            _ => kinds.into_iter().for_each(|kind| self.seen.count(kind)),
        }
    }

    pub(super) fn change_services(&mut self) {
        let project = self.some_project();
        let keys = Vec::from_iter(self.state.services_of(&project).map(|service| service.key.clone()));
        let service: Option<ServiceKey> = self.rng.pick(&keys).cloned();
        let lifecycle = |action| Command::ChangeLifecycle {
            project: project.clone(),
            services: BTreeSet::new(),
            action,
            message: None,
        };
        match (self.rng.range(0, 9), service) {
            (0 | 1, Some(service)) => {
                let replicas = self.rng.range(0, 2) as u32;
                self.ask(Command::ScaleService { service, replicas }, Some(Trouble::Scaled));
            }
            (2 | 3, Some(_)) => _ = self.ask(lifecycle(LifecycleAction::Stop), Some(Trouble::Stopped)),
            (4, Some(_)) => _ = self.ask(lifecycle(LifecycleAction::Start), None),
            (5, Some(service)) => {
                self.ask(Command::SteerRollout { service, how: Steer::Undo { to: None } }, Some(Trouble::Undone));
            }
            (6, _) => {
                let node = one(&mut self.rng, &Vec::from_iter(self.state.nodes().cloned()));
                self.ask(Command::DrainNode { node: node.info.id, draining: !node.draining }, Some(Trouble::Drained));
            }
            (7, _) => {
                _ = self.ask(
                    Command::DeleteProject { project, volumes: false, expected_release: None },
                    Some(Trouble::Deleted),
                )
            }
            (8, _) => self.delete_with_volumes(&project),
            _ => _ = self.ask(lifecycle(LifecycleAction::Restart), None),
        }
    }

    pub(super) fn delete_with_volumes(&mut self, project: &ProjectName) {
        let before = self.state.clone();
        if self.ask(
            Command::DeleteProject { project: project.clone(), volumes: true, expected_release: None },
            Some(Trouble::DeletedWithData),
        ) {
            self.truth.project_deleted(&before, project);
        }
    }

    /// Runs a `ctl volume` command, mostly on a copy that has a record.
    pub(super) fn change_volume(&mut self) {
        let records = self.state.volumes().map(|v| (v.key.project.clone(), v.docker_name.clone(), v.key.node));
        let records = Vec::from_iter(records);
        let (project, typed, node) = match self.rng.pick(&records).cloned().filter(|_| self.rng.chance(700)) {
            Some((project, name, node)) if self.rng.chance(750) => (project, name, node),
            Some((project, name, _)) => (project, name, self.some_node()),
            None => (self.some_project(), self.some_name(), self.some_node()),
        };
        if typed.starts_with('/') && !typed.contains(project.as_str()) {
            return;
        }
        let name = self.state.data_called(&project, &typed);
        let (action, kind) = match self.rng.range(0, 11) {
            0 | 1 => (VolumeAction::Use, Trouble::CopyChosen),
            2 | 3 => (VolumeAction::UseEmpty, Trouble::EmptyChosen),
            4 | 5 => (VolumeAction::Abandon, Trouble::CopyAbandoned),
            6..=8 => (VolumeAction::Remove, Trouble::CopyRemoved),
            9 => (VolumeAction::ForceRemove, Trouble::RemovalForced),
            _ => return self.grant(project, name),
        };
        let volume = self.state.key_called(&project, &typed, node);
        if self.ask(Command::ChangeVolume { volume, action }, Some(kind)) {
            let host = self.hosts.iter().find(|host| host.id == node);
            let copy = host.and_then(|host| host.docker.copies.get(&name)).map(|copy| copy.id);
            self.truth.decided(&self.state, &name, (node, copy), action);
        }
    }

    fn grant(&mut self, project: ProjectName, name: String) {
        let command =
            |grantee| Command::GrantVolume { project: project.clone(), name: name.clone(), grantee, granted: true };
        let guest = self.state.grants(&name).and_then(|grants| grants.projects.first().cloned());
        if let Some(grantee) = guest.map(Grantee::Project).filter(|_| self.rng.chance(500)) {
            self.ask(
                Command::GrantVolume { project: project.clone(), name: name.clone(), grantee, granted: false },
                None,
            );
        } else if self.rng.chance(700) {
            let other = one(&mut self.rng, &PROJECTS).parse().expect("a name");
            if self.ask(command(Grantee::Project(other)), Some(Trouble::VolumeShared)) {
                self.truth.share(&name);
            }
        } else {
            let container = one(&mut self.rng, &FOREIGN_CONTAINERS);
            if self.ask(command(Grantee::Writer(container.to_owned())), Some(Trouble::WriterAllowed)) {
                self.truth.allow_writer(&name, container);
            }
        }
    }

    /// Returns whether the cluster has accepted the command, and counts it if so.
    pub(super) fn ask(&mut self, command: Command, kind: Option<Trouble>) -> bool {
        let outcome = self.commit(command.clone());
        self.say(format_args!("{command:?}: {outcome:?}"));
        let is_accepted = !matches!(outcome, Outcome::Rejected(_));
        let kind = if is_accepted { kind } else { Some(Trouble::CommandRefused) };
        kind.into_iter().for_each(|kind| self.seen.count(kind));
        is_accepted
    }

    fn some_project(&mut self) -> ProjectName {
        PROJECTS[usize::from(self.rng.chance(300))].parse().expect("a name")
    }
}
