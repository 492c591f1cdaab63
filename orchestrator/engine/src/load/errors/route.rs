//! Judges a route twice: by all its requests, and by its pages alone. Either can show that it fails, so static files
//! and health checks that still work do not hide an outage.

use proto_model::load::RouteResponses;
use proto_model::revision::Time;

use super::tally::Tally;
use super::window::RouteWindow;

#[derive(Debug)]
pub(super) struct RouteWatch {
    pub(super) all: RouteWindow,
    pub(super) pages: RouteWindow,
    ignores_paths: bool,
}

impl RouteWatch {
    pub(super) fn new(ignores_paths: bool) -> RouteWatch {
        RouteWatch { all: RouteWindow::default(), pages: RouteWindow::of_pages(), ignores_paths }
    }

    pub(super) fn add(&mut self, mut report: RouteResponses, threshold: u64, now: Time) {
        if self.ignores_paths {
            report.paths.clear();
        }
        self.windows_mut().for_each(|window| window.threshold = threshold);
        self.all.add(&Tally::of(&report), now);
        self.pages.add(&Tally::of_pages(&report), now);
    }

    pub(super) fn windows(&self) -> impl Iterator<Item = &RouteWindow> {
        [&self.all, &self.pages].into_iter()
    }

    pub(super) fn windows_mut(&mut self) -> impl Iterator<Item = &mut RouteWindow> {
        [&mut self.all, &mut self.pages].into_iter()
    }

    pub(super) fn last_failing_interval(&self) -> Option<Time> {
        self.windows().filter_map(RouteWindow::last_failing_interval).max()
    }
}
