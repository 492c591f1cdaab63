//! Decides from the responses that all gateways report whether a service's requests fail, and whether an update has
//! made them fail. `route` and `window` judge one route, and `paths` and `path` its single pages. `hangs`
//! judges the requests that get no answer.
//!
//! # Guarantees
//! Only the start of an incident, its end, and at most one revision a minute enter the log. A new leader keeps an open
//! incident until it has seen the service recover, or has heard of no failure for `SILENCE_MS`, or for
//! `PATH_SILENCE_MS` if only some paths fail.

mod hangs;
mod path;
mod paths;
mod route;
mod tally;
mod window;

use proto_model::compat::versions::BROKEN_PATHS;
use proto_model::id::{ProjectName, ServiceKey};
use proto_model::load::RouteResponses;
use proto_model::revision::Time;
use std::collections::BTreeMap;

use crate::model::incident::UPDATE_WATCHED_MS;
use crate::model::{ErrorStep, FailedRequests, Incident, Origin, Rollout, Service};
use crate::outages::time_of;
use crate::state::State;
use path::PATH_SILENCE_MS;
pub use paths::PATHS_REMEMBERED_MAX;
use route::RouteWatch;
pub use tally::ROUTES_NAMED_MAX;
use tally::{Tally, figures};
use window::RouteWindow;

/// Further routes of a project are judged by their totals alone, which bounds the leader's memory.
pub const ROUTES_WITH_PATHS_MAX: usize = 100;
const SILENCE_MS: u64 = 180_000;
const REVISED_EVERY_MS: u64 = 60_000;
/// A smaller change of the share is not recorded.
const MATERIAL_PERCENT: u64 = 20;
/// A report covers less time than this.
const REPORT_MS: u64 = 6_000;
const JUDGED_EVERY_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct ErrorWatch {
    services: BTreeMap<ServiceKey, ServiceWatch>,
    judged_at: Time,
    /// Time alone may lead to a step.
    is_busy: bool,
}

#[derive(Debug, Default)]
struct ServiceWatch {
    routes: BTreeMap<String, RouteWatch>,
    /// When this leader first saw the open incident, and when it last revised it.
    open: Option<(Time, Time)>,
    update: Option<Update>,
    /// This stays after the update has paused or ended.
    last_update: Option<Update>,
    /// When a report last came during a rollback.
    rolling_back_at: Time,
    /// The latest release during which errors rose.
    regression: Option<(u64, FailedRequests)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Update {
    release: u64,
    /// Otherwise, only other services of the project have new tasks so far.
    is_own: bool,
}

/// How the requests of a project have fared during one release.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct UpdateErrors {
    pub regressed: Vec<(ServiceKey, FailedRequests)>,
    /// The watch has ended, and these requests fail, although nothing shows that the release has caused it.
    pub failing: Vec<(ServiceKey, FailedRequests)>,
    /// The next reports may still show a rise.
    pub is_undecided: bool,
}

impl ErrorWatch {
    /// Returns whether `steps` has work again.
    pub(super) fn report(&mut self, state: &State, routes: Vec<RouteResponses>, now: Time) -> bool {
        let (was_busy, mut releases) = (self.is_busy, BTreeMap::new());
        for report in routes {
            let Some(service) = state.service(&report.service) else { continue };
            let Some(threshold) = threshold(service, &report.route) else { continue };
            if is_from_downtime(state, service, &report, now) {
                continue;
            }
            let project = &service.key.project;
            let of_any = || state.services_of(project).filter_map(|other| serving_release(state, other, now)).max();
            let own = serving_release(state, service, now);
            let release = own.or_else(|| *releases.entry(project).or_insert_with(of_any));
            let update = release.map(|release| Update { release, is_own: own.is_some() });
            let route = self.route(state, service, &report.route, update, now);
            route.add(report, threshold, release, state.version(), now);
            let is_failing = is_recent(route.last_failing_interval(), 2 * REPORT_MS, now);
            self.is_busy |= is_failing;
        }
        self.is_busy && !was_busy
    }

    fn route(
        &mut self,
        state: &State,
        service: &Service,
        route: &str,
        update: Option<Update>,
        now: Time,
    ) -> &mut RouteWatch {
        let key = &service.key;
        let is_new = self.services.get(key).is_none_or(|watch| !watch.routes.contains_key(route));
        let own = self.services.iter().filter(|(other, _)| other.project == key.project);
        let ignores_paths = is_new && own.map(|(_, watch)| watch.routes.len()).sum::<usize>() >= ROUTES_WITH_PATHS_MAX;
        let watch = self.services.entry(key.clone()).or_default();
        watch.follow(state, service, update, now);
        watch.routes.entry(route.to_owned()).or_insert_with(|| {
            let mut new = RouteWatch::new(ignores_paths);
            // A new leader has not seen the route work, and must not take an open incident for one broken URL.
            match state.alerts().open_incident(key).map(|open| &open.latest) {
                Some(open) if open.is_unanswered() && open.routes.iter().any(|name| name == route) => {
                    new.hangs.resume(open, now)
                }
                Some(open) if !open.is_of_paths => new.pages.main_page = open.paths.first().cloned(),
                Some(open) if open.routes.iter().any(|name| name == route) => new.paths.resume(&open.paths, now),
                _ => {}
            }
            new
        })
    }

    pub(super) fn steps(&mut self, state: &State, now: Time) -> Vec<(ServiceKey, ErrorStep)> {
        if state.is_paused() || self.is_busy && now.since_ms(self.judged_at) < JUDGED_EVERY_MS {
            return Vec::new();
        }
        for key in state.alerts().incidents.keys().filter(|key| state.alerts().open_incident(key).is_some()) {
            self.services.entry(key.clone()).or_default();
        }
        let (mut steps, mut is_busy) = (Vec::new(), false);
        self.services.retain(|key, watch| {
            let Some(service) = state.service(key) else { return false };
            let open = state.alerts().open_incident(key);
            watch.catch_up(service, open.is_some(), now);
            if open.is_some() || is_recent(watch.last_failing_interval(), 2 * REPORT_MS, now) {
                is_busy = true;
                let of_incident = match open {
                    Some(open) => watch.end(service, open, now).or_else(|| watch.revise(state, service, open, now)),
                    None => watch.begin(state, service, now),
                };
                steps.extend(of_incident.map(|step| (key.clone(), step)));
                steps.extend(watch.evaluate_update(state, service, now).unwrap_or_default());
            }
            open.is_some() || !watch.routes.is_empty()
        });
        (self.judged_at, self.is_busy) = (now, is_busy);
        steps
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.is_busy
    }

    pub(super) fn during(&self, state: &State, project: &ProjectName, release: u64, now: Time) -> UpdateErrors {
        let mut found = UpdateErrors::default();
        let is_watched = state.services_of(project).any(|one| serving_release(state, one, now) == Some(release));
        for service in state.services_of(project) {
            let Some(watch) = self.services.get(&service.key) else { continue };
            match &watch.regression {
                Some((of, figures)) if *of == release => found.regressed.push((service.key.clone(), figures.clone())),
                _ => {
                    let rollouts = || rollouts_of(state, service, release);
                    // `ctl apply` stops asking when the watch ends, so the answer comes a report earlier.
                    let is_over = |one: &Rollout| {
                        one.ended_at.is_some_and(|at| now.since_ms(time_of(state, at)) + REPORT_MS >= UPDATE_WATCHED_MS)
                    };
                    match rollouts().next().and_then(|_| watch.present_failure(now)) {
                        Some(figures) if rollouts().all(is_over) => found.failing.push((service.key.clone(), figures)),
                        Some(_) => found.is_undecided |= is_watched,
                        None => found.is_undecided |= is_watched && watch.is_undecided(state, service, release, now),
                    }
                }
            }
        }
        found
    }
}

impl ServiceWatch {
    /// Notes under which update a report has come.
    fn follow(&mut self, state: &State, service: &Service, update: Option<Update>, now: Time) {
        let is_rolling_back = |one: &Service| one.rollout.as_ref().is_some_and(|r| r.back.is_some() && !r.is_done());
        if self.last_update.is_some() && state.with_backends(service).any(is_rolling_back) {
            self.rolling_back_at = now;
        }
        if std::mem::replace(&mut self.update, update) == update || update.is_none() {
            return;
        }
        let last = std::mem::replace(&mut self.last_update, update);
        if last == update {
            // What rose before the pause is judged anew.
            self.regression = None;
        }
        let undone = last.and_then(|last| Some((last.release, rolled_back_at(state, service, last.release)?)));
        for route in self.routes.values_mut() {
            if let Some((release, at)) = undone {
                let until = at.max(self.rolling_back_at).after_ms(2 * REPORT_MS);
                route.windows_mut().for_each(|window| window.forget_update(until));
                route.hangs.forget(release);
            }
            match last == update {
                true => route.windows_mut().for_each(|window| window.resume_update(now)),
                false => route.windows_mut().for_each(|window| window.begin_update(now)),
            }
        }
    }

    /// What fails now, whatever has caused it, and with less evidence than an incident needs.
    fn present_failure(&self, now: Time) -> Option<FailedRequests> {
        let of = |failure: &dyn Fn(&RouteWatch) -> Option<Tally>| {
            figures(self.routes.iter().filter_map(|(name, route)| Some((name, failure(route)?))))
        };
        let is_present = |at: Option<Time>| is_recent(at, 2 * REPORT_MS, now);
        let of_route = |route: &RouteWatch| {
            route.windows().filter(|one| is_present(one.last_response())).find_map(RouteWindow::failure_since_update)
        };
        let broken = |route: &RouteWatch| {
            let earlier = || route.paths.regression(self.regression.as_ref()?.0);
            let found = route.paths.failure().map(|(_, tally)| tally).or_else(earlier);
            found.filter(|_| is_present(route.paths.last_failure))
        };
        of(&of_route).or_else(|| of(&broken).or_else(|| of(&|route| route.hangs.suspicion(now))).map(of_paths))
    }

    fn catch_up(&mut self, service: &Service, is_open: bool, now: Time) {
        let has_ended = self.open.is_some() && !is_open;
        self.open = is_open.then(|| self.open.unwrap_or((now, now)));
        self.routes.retain(|name, route| {
            if !is_meant_to_serve(service) {
                route.suspend();
            }
            route.windows_mut().for_each(|window| window.expire(now));
            route.paths.expire(now);
            route.hangs.expire(now);
            if has_ended {
                route.windows_mut().for_each(RouteWindow::forget_failures);
            }
            let is_in_use = route.all.last_response().is_some() || !route.paths.is_empty() || !route.hangs.is_empty();
            threshold_in_spec(service, name).is_some() && (has_ended || is_in_use)
        });
    }

    fn last_failing_interval(&self) -> Option<Time> {
        self.routes.values().filter_map(RouteWatch::last_failing_interval).max()
    }

    /// Since when some routes fail, or else some paths, and their figures.
    fn failure(&self, now: Time) -> Option<(Time, FailedRequests)> {
        let of_routes = self.sum_of(|route| {
            let mut in_use =
                route.windows().filter(|window| is_recent(window.last_failing_interval(), SILENCE_MS, now));
            in_use.find_map(RouteWindow::failure)
        });
        of_routes.or_else(|| self.sum_of(|route| route.hangs.failure())).or_else(|| {
            let broken = self.sum_of(|route| route.paths.failure());
            let (since, sum) = broken.or_else(|| self.sum_of(|route| route.hangs.failure_of_paths()))?;
            Some((since, of_paths(sum)))
        })
    }

    fn sum_of(&self, failure: impl Fn(&RouteWatch) -> Option<(Time, Tally)>) -> Option<(Time, FailedRequests)> {
        let failing = Vec::from_iter(self.routes.iter().filter_map(|(name, route)| Some((name, failure(route)?))));
        let since = failing.iter().map(|(_, (since, _))| *since).min()?;
        Some((since, figures(failing.into_iter().map(|(name, (_, tally))| (name, tally)))?))
    }

    fn begin(&self, state: &State, service: &Service, now: Time) -> Option<ErrorStep> {
        let (since, figures) = self.failure(now)?;
        Some(ErrorStep::Begin { ago_ms: now.since_ms(since), figures: dated(figures, state, service) })
    }

    fn revise(&mut self, state: &State, service: &Service, open: &Incident, now: Time) -> Option<ErrorStep> {
        // When whole routes begin to fail, that is another incident than that of a few paths.
        if open.latest.is_of_paths && self.failure(now).is_some_and(|(_, new)| !new.is_of_paths) {
            return self.begin(state, service, now);
        }
        let (seen, _) = self.open.filter(|(_, revised)| now.since_ms(*revised) >= REVISED_EVERY_MS)?;
        let ((_, new), old) = (self.failure(now)?, &open.latest);
        // The figures are those of the earlier version until failures are reported from the new one.
        let update = state.update_since(service, old);
        if update.is_some_and(|(_, ready)| self.last_failing_interval() <= Some(ready.after_ms(2 * REPORT_MS))) {
            return None;
        }
        let is_material = update.is_some()
            || new.percent().abs_diff(old.percent()) >= MATERIAL_PERCENT
            || new.routes != old.routes
            || (new.is_of_paths, new.has_retry_after) != (old.is_of_paths, old.has_retry_after)
            || new.is_of_paths && new.paths.iter().any(|path| !old.paths.contains(path))
            || new.statuses.first().is_some_and(|status| !old.statuses.contains(status))
            || new.paths != old.paths && !new.paths.iter().any(|path| old.paths.contains(path));
        is_material.then(|| {
            self.open = Some((seen, now));
            ErrorStep::Revise(dated(new, state, service))
        })
    }

    fn end(&self, service: &Service, open: &Incident, now: Time) -> Option<ErrorStep> {
        let (seen, _) = self.open?;
        let (has_recovered, last_failure) = match open.latest.is_of_paths {
            // A route takes over the hang with its first report, so `failure` alone tells.
            _ if open.latest.is_unanswered() => {
                let is_known = |name: &String| self.routes.contains_key(name) || threshold(service, name).is_none();
                let is_silent = now.since_ms(seen) >= PATH_SILENCE_MS;
                (is_silent || open.latest.routes.iter().all(is_known), self.last_failing_interval())
            }
            true => (
                self.have_paths_recovered(service, &open.latest, seen, now),
                self.routes.values().filter_map(RouteWatch::last_failure_of_paths).max(),
            ),
            false => (self.have_routes_recovered(service, &open.latest, seen, now), self.last_failing_interval()),
        };
        let ago_ms = last_failure.map_or(0, |at| now.since_ms(at));
        (has_recovered && self.failure(now).is_none()).then_some(ErrorStep::End { ago_ms })
    }

    /// A new leader does not know on which of the routes a path was broken, so one route that shows otherwise is enough.
    fn have_paths_recovered(&self, service: &Service, open: &FailedRequests, seen: Time, now: Time) -> bool {
        let watched = Vec::from_iter(open.routes.iter().filter(|name| threshold(service, name).is_some()));
        let is_silent = now.since_ms(seen) >= PATH_SILENCE_MS;
        let works = |path: &String| {
            watched.iter().any(|name| self.routes.get(*name).map_or(is_silent, |route| !route.paths.is_broken(path)))
        };
        watched.is_empty() || open.paths.iter().all(works)
    }

    fn have_routes_recovered(&self, service: &Service, open: &FailedRequests, seen: Time, now: Time) -> bool {
        let share = open.percent().min(100) * 10;
        let has_recovered = |route: &RouteWatch| {
            route.all.has_recovered(share)
                && (route.pages.last_failing_interval().is_none() || route.pages.has_recovered(share))
        };
        let is_over = |name: &String| {
            let route = self.routes.get(name);
            threshold(service, name).is_none()
                || route.is_some_and(has_recovered)
                || !is_recent(route.and_then(RouteWatch::last_failing_interval).or(Some(seen)), SILENCE_MS, now)
        };
        open.routes.iter().all(is_over)
    }

    fn evaluate_update(&mut self, state: &State, service: &Service, now: Time) -> Option<Vec<(ServiceKey, ErrorStep)>> {
        let update = self.update?;
        // A new leader has no responses from before the update, but State knows which routes failed then.
        let earlier = state.alerts().open_incident(&service.key).filter(|open| open.release != Some(update.release));
        let is_of_pause = |open: &Incident| {
            rollouts_of(state, service, update.release).any(|one| one.resumed_at.is_some() && one.began_at < open.began)
        };
        let is_undone = |open: &Incident| open.release.is_some_and(|of| rolled_back_at(state, service, of).is_some());
        let earlier = earlier.filter(|open| !open.latest.is_of_paths && !is_of_pause(open) && !is_undone(open));
        let routes =
            self.routes.iter().filter(|(name, _)| earlier.is_none_or(|open| !open.latest.routes.contains(name)));
        let hanging = routes.clone().filter_map(|(name, route)| Some((name, route.hangs.regression(update.release)?)));
        let regressed =
            routes.filter_map(|(name, route)| Some((name, route.windows().find_map(RouteWindow::regression)?)));
        let broken =
            self.routes.iter().filter_map(|(name, route)| Some((name, route.paths.regression(update.release)?)));
        let hanging_paths = self
            .routes
            .iter()
            .filter_map(|(name, route)| Some((name, route.hangs.regression_of_paths(update.release)?)));
        let of_routes = figures(regressed).or_else(|| figures(hanging));
        let figures = of_routes.or_else(|| figures(broken).or_else(|| figures(hanging_paths)).map(of_paths))?;
        self.regression = Some((update.release, figures.clone()));
        let roll_back = |one: &Service| {
            let serves =
                if one.key == service.key { update.is_own } else { serving_release(state, one, now).is_some() };
            let rollout = state.guarded_rollout(one).filter(|rollout| serves && rollout.release == update.release)?;
            // The first reports after a resume still have the failures of the pause.
            let is_new = |at: Time| self.last_failing_interval() > Some(at.after_ms(2 * REPORT_MS));
            let step = || ErrorStep::RollBack { since: rollout.since, figures: figures.clone() };
            rollout.resumed_at.is_none_or(is_new).then(|| (one.key.clone(), step()))
        };
        Some(state.with_backends(service).filter_map(roll_back).collect())
    }

    fn is_undecided(&self, state: &State, service: &Service, release: u64, now: Time) -> bool {
        let update = self.update.filter(|update| update.release == release);
        let is_young = state.with_backends(service).any(|one| {
            let new = state.tasks_of(&one.key).filter(|task| task.spec_hash == one.spec_hash);
            is_recent(new.filter_map(|task| task.ready_since).min(), 2 * REPORT_MS, now)
        });
        let windows = self.routes.values().flat_map(RouteWatch::windows);
        let mut in_use = windows.filter(|one| is_recent(one.last_response(), UPDATE_WATCHED_MS, now));
        let of_path = self
            .routes
            .values()
            .any(|route| route.paths.may_show_regression(release) || route.hangs.may_show_regression(release));
        of_path
            || is_young && self.routes.values().any(|route| route.awaits_visitors)
            || in_use.any(|window| match update {
                Some(update) => {
                    window.may_show_regression()
                        || is_young && !(update.is_own && window.has_enough_responses_since_update())
                }
                None => is_young,
            })
    }
}

/// The updates of the service and its backends in this release.
fn rollouts_of<'a>(state: &'a State, service: &'a Service, release: u64) -> impl Iterator<Item = &'a Rollout> {
    let all = state.with_backends(service).filter_map(|one| one.rollout.as_ref());
    all.filter(move |rollout| rollout.release == release && rollout.back.is_none())
}

/// When the release was rolled back, unless tasks of it may still serve.
fn rolled_back_at(state: &State, service: &Service, release: u64) -> Option<Time> {
    let has_left_tasks = |one: &Service| {
        let from = one.rollout.as_ref().and_then(|rollout| rollout.from.as_ref());
        let is_known = |hash: &String| *hash == one.spec_hash || from.is_some_and(|from| from.spec_hash == *hash);
        state.tasks_of(&one.key).any(|task| task.is_wanted() && task.status.is_ready() && !is_known(&task.spec_hash))
    };
    let mut releases = state.project(&service.key.project)?.releases.iter();
    let back = releases.rfind(|one| matches!(one.origin, Origin::RolledBack { of, .. } if of == release))?;
    (!state.with_backends(service).any(has_left_tasks)).then(|| time_of(state, back.at))
}

fn of_paths(figures: FailedRequests) -> FailedRequests {
    FailedRequests { is_of_paths: true, ..figures }
}

fn dated(figures: FailedRequests, state: &State, service: &Service) -> FailedRequests {
    let release = state.latest_update(service).map_or(0, |(release, _)| release);
    FailedRequests { counted_under: (state.version() >= BROKEN_PATHS).then_some(release), ..figures }
}

fn is_recent(at: Option<Time>, within_ms: u64, now: Time) -> bool {
    at.is_some_and(|at| now.since_ms(at) < within_ms)
}

/// In thousandths; `None` if the route's errors are not watched.
fn threshold(service: &Service, route: &str) -> Option<u64> {
    threshold_in_spec(service, route).filter(|_| is_meant_to_serve(service))
}

fn threshold_in_spec(service: &Service, route: &str) -> Option<u64> {
    let percent = service.spec.routes.iter().find(|known| known.name == route)?.error_threshold()?;
    Some(u64::from(percent) * 10)
}

fn is_meant_to_serve(service: &Service) -> bool {
    service.is_active() && !service.is_asleep()
}

/// Whether the gateway had no task to send these requests to, or a proxy none of a backend that is being updated. That
/// is intended, or has an alert of its own.
fn is_from_downtime(state: &State, service: &Service, report: &RouteResponses, now: Time) -> bool {
    let was_down = |one: &Service| {
        let serving = state.tasks_of(&one.key).filter(|task| !state.is_task_lost(task));
        serving.filter_map(|task| task.ready_since).all(|since| now.since_ms(since) < REPORT_MS)
    };
    let counts = |one: &&Service| one.key == service.key || state.guarded_rollout(one).is_some();
    report.failures.iter().any(|one| (502..=504).contains(&one.status))
        && state.with_backends(service).filter(counts).any(was_down)
}

/// The release of the service's update, from when a new task is ready until shortly after the update's end.
fn serving_release(state: &State, service: &Service, now: Time) -> Option<u64> {
    let rollout = service.rollout.as_ref().filter(|rollout| rollout.back.is_none())?;
    let wall = state.wall().0.saturating_add(now.since_ms(state.clock()));
    let has_just_ended = rollout.ended_at.is_some_and(|at| wall.abs_diff(at.0) < UPDATE_WATCHED_MS);
    let serves = || state.tasks_of(&service.key).any(|task| task.spec_hash == service.spec_hash && task.is_satisfied());
    ((rollout.is_running() || has_just_ended) && serves()).then_some(rollout.release)
}
