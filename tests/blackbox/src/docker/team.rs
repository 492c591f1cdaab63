//! A cluster whose hosts leave permissions to its admin, and a laptop with an engine of its own.

use super::cluster::Cluster;
use super::dev::Said;
use super::engine_kind::{EngineKind, Engines};
use super::host::Host;

#[derive(Debug)]
pub struct Team {
    /// Its last host is the laptop, on which nothing but ctl runs.
    pub cluster: Cluster,
    laptop: usize,
}

impl Team {
    pub fn with_nodes(count: usize, laptop: EngineKind) -> Team {
        let kinds = Vec::from_iter((0..count).map(|at| Engines::Mixed.kind(at)).chain([laptop]));
        let mut cluster = Cluster::wired_with(&kinds);
        let laptop = cluster.hosts.pop().expect("it was wired");
        cluster.hosts.iter_mut().for_each(|host| host.allow = "cluster");
        let mut team = Team { cluster: cluster.started(), laptop: count };
        team.cluster.hosts.push(laptop);
        team.laptop().write("token", &team.server().ok("ctl token create operator --name ada --role admin"));
        team.laptop()
            .ok(&format!("mkdir app; ctl context add ada --server {} --token-file token", Cluster::address(0)));
        team
    }

    pub fn server(&self) -> &Host {
        &self.cluster.hosts[0]
    }

    pub fn laptop(&self) -> &Host {
        &self.cluster.hosts[self.laptop]
    }

    /// Writes a file of the project `app`.
    pub fn write(&self, file: &str, text: &str) {
        let path = self.laptop().engine.beside().join("app").join(file);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("a writable directory");
        std::fs::write(path, text).expect("a writable directory");
    }

    /// Runs a script on the laptop, in the project's directory.
    #[track_caller]
    pub fn sh(&self, script: &str) -> Said {
        self.laptop().sh(&format!("unset WHERRY_SOCKET; cd app; {script}"))
    }

    #[track_caller]
    pub fn ok(&self, script: &str) -> String {
        self.sh(script).expect(0).out
    }

    /// Both outputs of a script that must succeed.
    #[track_caller]
    pub fn says(&self, script: &str) -> String {
        self.ok(&format!("{{ {script}; }} 2>&1"))
    }

    #[track_caller]
    pub fn refuses(&self, script: &str, words: &str) {
        let said = self.sh(script);
        assert!(said.exit != 0 && said.err.contains(words), "{script}: {said:?}");
    }

    /// The index of the host on which a service has a ready task.
    pub fn host_of(&self, service: &str) -> Option<usize> {
        let tasks = self.server().get("tasks");
        let task = tasks.iter().find(|task| task["service"] == service && task["state"] == "ready")?;
        (0..self.laptop).find(|at| task["node"] == Cluster::node_name(*at))
    }
}
