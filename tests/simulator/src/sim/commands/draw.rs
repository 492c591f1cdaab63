//! Chooses the parts of a command: mostly what State has, and sometimes what it has not.

use orchestrator::engine::model::{Asker, Service, Volume};
use orchestrator::engine::{Command, State};
use orchestrator::explain::dry_run;
use proto::id::{BlobDigest, NodeId, ProjectName, ServerId, ServiceKey, TaskId};
use proto::revision::{Revision, Time, Wall};
use std::cell::RefCell;
use std::fmt::Debug;
use std::str::FromStr;

use crate::sim::rng::Rng;

/// How often in a thousand a value is unknown or absurd.
const ODD: u64 = 50;

pub(super) struct Draw<'a> {
    /// In a cell, so that draws can be the arguments of draws.
    rng: RefCell<Rng>,
    pub(super) state: &'a State,
    pub(super) now: Time,
    pub(super) wall: Wall,
}

pub(super) fn name<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().expect("the simulator's names are valid")
}

impl<'a> Draw<'a> {
    pub(super) fn new(seed: u64, state: &'a State, now: Time, wall: Wall) -> Draw<'a> {
        Draw { rng: RefCell::new(Rng::new(seed)), state, now, wall }
    }

    /// Both ends are included.
    pub(super) fn range(&self, low: u64, high: u64) -> u64 {
        self.rng.borrow_mut().range(low, high)
    }

    pub(super) fn chance(&self, permille: u64) -> bool {
        self.rng.borrow_mut().chance(permille)
    }

    pub(super) fn flip(&self) -> bool {
        self.chance(500)
    }

    pub(super) fn is_odd(&self) -> bool {
        self.chance(ODD)
    }

    pub(super) fn maybe<T>(&self, permille: u64, make: impl FnOnce() -> T) -> Option<T> {
        self.chance(permille).then(make)
    }

    pub(super) fn one<T: Clone>(&self, of: &[T]) -> T {
        of[self.range(0, of.len() as u64 - 1) as usize].clone()
    }

    pub(super) fn word(&self, of: &[&str]) -> String {
        self.one(of).to_owned()
    }

    /// One of them; `None` if there is none, and now and then anyway.
    pub(super) fn known<T: Clone>(&self, of: impl Iterator<Item = T>) -> Option<T> {
        let all = Vec::from_iter(of);
        (!all.is_empty() && !self.is_odd()).then(|| self.one(&all))
    }

    /// The first of a few tries that State would accept, or else the last.
    pub(super) fn plausible(&self, make: &dyn Fn() -> Command) -> Command {
        let is_accepted =
            |command: &Command| dry_run::outcome(self.state, command.clone(), self.now, self.wall).is_ok();
        (0..self.range(0, 7)).map(|_| make()).find(is_accepted).unwrap_or_else(make)
    }

    /// Up to `usual`, or extreme.
    pub(super) fn number(&self, usual: u64) -> u64 {
        let extremes = [0, u64::from(u32::MAX), i64::MAX as u64, u64::MAX];
        if self.is_odd() { self.one(&extremes) } else { self.range(0, usual) }
    }

    pub(super) fn count(&self, usual: u64) -> u32 {
        u32::try_from(self.number(usual)).unwrap_or(u32::MAX)
    }

    /// Free text, some of which has no character boundary where one might cut it.
    pub(super) fn text(&self) -> String {
        match self.range(0, 9) {
            0 => String::new(),
            1 => format!("x{}", "\u{20ac}".repeat(self.range(1, 400) as usize)),
            2 => "two\nlines; `$(touch x)`\u{1b}[2J".to_owned(),
            _ => format!("text {}", self.range(0, 3)),
        }
    }

    pub(super) fn revision(&self, right: Revision) -> Revision {
        if self.is_odd() { Revision(self.number(100)) } else { right }
    }

    pub(super) fn project(&self) -> ProjectName {
        name(self.one(&["shop", "shop", "blog", "lab"]))
    }

    pub(super) fn known_project(&self) -> ProjectName {
        self.known(self.state.projects().map(|project| &project.name)).cloned().unwrap_or_else(|| self.project())
    }

    /// Preferably one that `fits`.
    pub(super) fn service_that(&self, fits: fn(&Service) -> bool) -> ServiceKey {
        let fitting = self.known(self.state.services().filter(|service| fits(service)));
        match fitting.or_else(|| self.known(self.state.services())) {
            Some(service) => service.key.clone(),
            None => ServiceKey { project: self.project(), service: name("unknown") },
        }
    }

    pub(super) fn service(&self) -> ServiceKey {
        self.service_that(|_| true)
    }

    pub(super) fn task(&self) -> TaskId {
        self.known(self.state.tasks().map(|task| task.id)).unwrap_or_else(|| TaskId(self.number(50)))
    }

    pub(super) fn node(&self) -> NodeId {
        self.known(self.state.nodes().map(|node| node.info.id)).unwrap_or_else(|| NodeId(self.number(6)))
    }

    pub(super) fn server(&self) -> ServerId {
        self.known(self.state.servers().map(|server| server.info.id)).unwrap_or_else(|| ServerId(self.number(6)))
    }

    pub(super) fn volume(&self) -> Option<&'a Volume> {
        self.known(self.state.volumes().map(|volume| &**volume))
    }

    pub(super) fn blob(&self) -> BlobDigest {
        self.known(self.state.blobs().map(|blob| &blob.digest)).cloned().unwrap_or_else(|| BlobDigest(self.hex()))
    }

    /// One of a few SHA-256 sums.
    pub(super) fn hex(&self) -> String {
        format!("{:064x}", self.range(1, 6))
    }

    /// An admin, or a deployer who is restricted to one project.
    pub(super) fn asker(&self) -> Asker {
        let project = self.maybe(250, || self.project());
        let who = project.as_ref().map_or("operator/ada".to_owned(), |project| format!("operator/of-{project}"));
        Asker { who, from: "192.0.2.1:9".to_owned(), project }
    }
}
