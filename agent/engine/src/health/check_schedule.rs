//! When to run health checks, and which failures count.
//!
//! Docker checks `interval` after the start (`start_interval` within the start period), then `interval` after each
//! check ends. Only failures on that schedule count. Until the first success we add early checks, which can mark a
//! service ready sooner but never unhealthy.
//!
//! An early check can hit a temporary server, such as the one that database images run for their initial import. So
//! after a failure, an early exec check must keep passing for as long as its first success took.
//!
//! Pure: times are the container's age in milliseconds. Used by the prober.

use proto_model::spec::{HealthCheck, Probe};

/// Minimum pause between checks, so that a tiny interval cannot starve the container.
const PAUSE_MIN_MS: u64 = 10;
/// Early checks back off during a slow start: the pause is at least the container's age divided by this.
const START_PARTS: u64 = 10;
/// A check over the network starts no process, so for the first seconds it can notice readiness almost at once.
const QUICK_PAUSE_MS: u64 = 50;
const QUICK_UNTIL_MS: u64 = 10_000;
/// Delay before the first exec check. Run too early as root, it can create files that the application then cannot read
/// (RabbitMQ's cookie). By this age images have dropped root, and the check can use the application's user. A
/// `start_interval` below `SHORT_INTERVAL_MS` skips the delay.
const FIRST_COMMAND_MS: u64 = 3_000;
const SHORT_INTERVAL_MS: u64 = 1_000;

/// When one container is checked, and which of its failures count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckSchedule {
    /// Failures count for checks that begin at or after this container age.
    counts_from_ms: u64,
    /// Whether any check has failed so far.
    has_failed: bool,
    passing_since_ms: Option<u64>,
}

impl CheckSchedule {
    /// Starts a schedule at the given container age. After an agent restart it starts over: the last check is unknown.
    /// A container that has passed a check under an earlier agent has left its start period.
    pub fn begin(check: &HealthCheck, age_ms: u64, ever_passed: bool) -> CheckSchedule {
        let start_period_ms = if ever_passed { 0 } else { check.start_period_ms };
        let counts_from_ms = (age_ms + check.interval_ms).max(start_period_ms);
        CheckSchedule { counts_from_ms, has_failed: false, passing_since_ms: None }
    }

    /// Time until the first check, in milliseconds.
    pub fn first_ms(check: &HealthCheck, age_ms: u64) -> u64 {
        let is_command = matches!(check.probe, Probe::Exec { .. });
        let first_ms = if is_command && check.start_interval_ms >= SHORT_INTERVAL_MS { FIRST_COMMAND_MS } else { 0 };
        first_ms.min(check.interval_ms).saturating_sub(age_ms)
    }

    /// Whether a check at this age is an extra one, ahead of Docker's schedule.
    pub fn is_early(&self, age_ms: u64) -> bool {
        age_ms < self.counts_from_ms
    }

    /// Records a result and returns whether a failure would count. `None`: an early success, not yet trusted.
    pub fn ended(&mut self, check: &HealthCheck, begun_ms: u64, ended_ms: u64, passed: bool) -> Option<bool> {
        let counts = !self.is_early(begun_ms);
        if passed {
            let since_ms = *self.passing_since_ms.get_or_insert(begun_ms);
            let lasts_ms = check.start_interval_ms.max(since_ms);
            let is_command = matches!(check.probe, Probe::Exec { .. });
            if is_command && self.has_failed && !counts && begun_ms - since_ms < lasts_ms {
                return None;
            }
        } else {
            self.has_failed = true;
            self.passing_since_ms = None;
        }
        if counts || passed {
            self.counts_from_ms = ended_ms + check.interval_ms;
        }
        Some(counts)
    }

    /// Time until the next check, in milliseconds. `ever_passed`: one has succeeded.
    pub fn pause_ms(&self, check: &HealthCheck, ever_passed: bool, age_ms: u64) -> u64 {
        let due = self.counts_from_ms.saturating_sub(age_ms);
        let early = match age_ms {
            _ if ever_passed => check.interval_ms,
            ..QUICK_UNTIL_MS if !matches!(check.probe, Probe::Exec { .. }) => {
                check.start_interval_ms.min(QUICK_PAUSE_MS)
            }
            age if age < check.start_period_ms => check.start_interval_ms,
            age => check.start_interval_ms.max(age / START_PARTS),
        };
        // A check is overdue if Docker could not run it; still pause before the retry.
        let pause = if due == 0 { early.min(check.interval_ms) } else { due.min(early) };
        pause.max(PAUSE_MIN_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{History, Sample, evaluate};
    use super::*;
    use proto_model::spec::Probe;
    use proto_model::task_state::Health;

    fn check(interval_s: u64, retries: u32, start_period_s: u64) -> HealthCheck {
        HealthCheck {
            probe: Probe::Exec { argv: vec!["check".to_owned()] },
            interval_ms: interval_s * 1_000,
            timeout_ms: 1_000,
            retries,
            start_period_ms: start_period_s * 1_000,
            start_interval_ms: 1_000,
        }
    }

    /// The first half second at which a service is judged that listens then, and how. Each check takes 5 ms.
    fn verdict(check: &HealthCheck, listens: impl Fn(u64) -> bool) -> (Health, u64) {
        let mut pace = CheckSchedule::begin(check, 0, false);
        let mut history = History { health: Health::Starting, ..History::default() };
        let mut age = 0;
        loop {
            let passed = listens(age);
            let worth = pace.ended(check, age, age + 5, passed);
            age += 5;
            if let Some(counts) = worth {
                history = evaluate(check, &history, &Sample { passed, counts, output: String::new() });
            }
            if history.health != Health::Starting {
                return (history.health, age.next_multiple_of(500));
            }
            age += pace.pause_ms(check, history.ever_passed, age);
        }
    }

    #[test]
    fn a_command_waits_until_the_server_had_time_to_set_up_its_files() {
        let command = check(30, 3, 0);
        assert_eq!([0, 1_000, 9_000].map(|age| CheckSchedule::first_ms(&command, age)), [3_000, 2_000, 0]);
        assert_eq!(CheckSchedule::first_ms(&check(2, 3, 0), 0), 2_000, "never later than Docker");
        assert_eq!(CheckSchedule::first_ms(&HealthCheck { start_interval_ms: 100, ..command.clone() }, 0), 0);
        assert_eq!(CheckSchedule::first_ms(&HealthCheck { probe: Probe::Tcp { port: 80 }, ..command }, 0), 0);
    }

    #[test]
    fn slow_starts_are_judged_as_by_docker_and_good_ones_sooner() {
        let never = u64::MAX;
        let table = [
            // interval, retries, start period, listens after; verdict
            ((30, 3, 0), 0, Health::Healthy, 500),
            ((30, 3, 0), 900, Health::Healthy, 2_500),
            ((30, 3, 0), 8_000, Health::Healthy, 16_500),
            ((5, 3, 0), 8_000, Health::Healthy, 10_500),
            ((5, 3, 0), never, Health::Unhealthy, 15_500),
            ((30, 3, 0), never, Health::Unhealthy, 90_500),
            ((2, 1, 0), never, Health::Unhealthy, 2_500),
            // Within the start period nothing counts, and the failure at its end is the first.
            ((5, 3, 20), never, Health::Unhealthy, 30_500),
            ((30, 1, 20), never, Health::Unhealthy, 30_500),
            ((5, 3, 60), 59_000, Health::Healthy, 60_500),
        ];
        for ((interval, retries, start_period), ready_ms, health, at_ms) in table {
            let found = verdict(&check(interval, retries, start_period), |age| age >= ready_ms);
            assert_eq!(found, (health, at_ms), "{interval} {retries} {start_period} {ready_ms}");
        }
    }

    /// A database is set up for 2 s, imports for 1 s, and listens from 3.5 s on.
    #[test]
    fn the_server_of_a_first_import_is_not_taken_for_the_service() {
        let listens = |age| (2_000..3_100).contains(&age) || age >= 3_500;
        assert_eq!(verdict(&check(30, 3, 0), listens), (Health::Healthy, 4_500));
        let tcp = HealthCheck { probe: Probe::Tcp { port: 5432 }, ..check(30, 3, 0) };
        assert_eq!(verdict(&tcp, |age| age >= 3_500), (Health::Healthy, 4_000), "from outside nobody else answers");
    }

    #[test]
    fn after_the_first_success_it_asks_at_its_interval_and_each_failure_counts() {
        let check = check(5, 3, 60);
        let mut pace = CheckSchedule::begin(&check, 0, false);
        assert_eq!(pace.ended(&check, 0, 5, true), Some(false));
        assert_eq!(pace.pause_ms(&check, true, 5), 5_000);
        assert_eq!(pace.ended(&check, 5_005, 5_010, false), Some(true));
        assert_eq!(pace.pause_ms(&check, true, 5_010), 5_000);
    }

    #[test]
    fn a_check_over_the_network_notices_readiness_within_100_ms() {
        let tcp = HealthCheck { probe: Probe::Tcp { port: 80 }, ..check(30, 3, 0) };
        for listens_at in [400, 1_400, 9_400] {
            assert_eq!(verdict(&tcp, |age| age >= listens_at), (Health::Healthy, listens_at + 100));
        }
    }

    #[test]
    fn a_long_start_is_asked_for_less_and_less() {
        let check = check(300, 3, 0);
        let pace = CheckSchedule::begin(&check, 0, false);
        let pauses = [0, 10_000, 60_000, 200_000, 299_000].map(|age| pace.pause_ms(&check, false, age));
        assert_eq!(pauses, [1_000, 1_000, 6_000, 20_000, 1_000], "the last is due");
        let hasty = HealthCheck { interval_ms: 0, start_interval_ms: 0, ..check };
        assert_eq!(CheckSchedule::begin(&hasty, 5, false).pause_ms(&hasty, true, 5), 10);
    }

    /// What the engine could not check says nothing, and is tried again.
    #[test]
    fn an_overdue_check_is_made_soon() {
        let check = check(30, 3, 0);
        let pace = CheckSchedule::begin(&check, 0, false);
        assert_eq!(pace.pause_ms(&check, true, 40_000), 30_000);
        assert_eq!(pace.pause_ms(&check, false, 40_000), 4_000);
    }
}
