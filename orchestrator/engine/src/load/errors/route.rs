//! Judges a route twice: by all its requests, and by its pages alone. Either can show that it fails, so static files
//! and health checks that still work do not hide an outage. `paths` judges its pages one by one, and `hangs` the requests
//! that get no answer.

use proto_model::compat::versions::BROKEN_PATHS;
use proto_model::load::RouteResponses;
use proto_model::revision::Time;

use super::hangs::HangWatch;
use super::paths::PathWatch;
use super::tally::Tally;
use super::window::RouteWindow;

#[derive(Debug)]
pub(super) struct RouteWatch {
    pub(super) all: RouteWindow,
    pub(super) pages: RouteWindow,
    pub(super) paths: PathWatch,
    pub(super) hangs: HangWatch,
    /// It had visitors before its service stopped, and nothing has been reported since.
    pub(super) awaits_visitors: bool,
    ignores_paths: bool,
}

impl RouteWatch {
    pub(super) fn new(ignores_paths: bool) -> RouteWatch {
        RouteWatch {
            all: RouteWindow::default(),
            pages: RouteWindow::of_pages(),
            paths: PathWatch::default(),
            hangs: HangWatch::default(),
            awaits_visitors: false,
            ignores_paths,
        }
    }

    /// `release` is the one that is being rolled out, and `version` that of State.
    pub(super) fn add(
        &mut self,
        mut report: RouteResponses,
        threshold: u64,
        release: Option<u64>,
        version: u32,
        now: Time,
    ) {
        self.awaits_visitors = false;
        if self.ignores_paths {
            report.paths.clear();
        }
        if version < BROKEN_PATHS {
            report.retry_after = 0;
        }
        let tally = Tally::of(&report);
        if version >= BROKEN_PATHS {
            self.paths.add(&report, &tally, threshold, release, now);
            self.hangs.add(&report, release, now);
        }
        self.windows_mut().for_each(|window| window.threshold = threshold);
        self.all.add(&tally, now);
        self.pages.add(&Tally::of_pages(&report), now);
    }

    /// While its service is stopped or asleep, a route forgets its failures, but not which pages have worked.
    pub(super) fn suspend(&mut self) {
        self.awaits_visitors |= self.all.last_response().is_some();
        (self.all, self.pages) = (RouteWindow::default(), RouteWindow::of_pages());
        self.paths.suspend();
        self.hangs.suspend();
    }

    pub(super) fn windows(&self) -> impl Iterator<Item = &RouteWindow> {
        [&self.all, &self.pages].into_iter()
    }

    pub(super) fn windows_mut(&mut self) -> impl Iterator<Item = &mut RouteWindow> {
        [&mut self.all, &mut self.pages].into_iter()
    }

    pub(super) fn last_failing_interval(&self) -> Option<Time> {
        self.windows().filter_map(RouteWindow::last_failing_interval).chain(self.last_failure_of_paths()).max()
    }

    pub(super) fn last_failure_of_paths(&self) -> Option<Time> {
        self.paths.last_failure.max(self.hangs.last_failure)
    }
}
