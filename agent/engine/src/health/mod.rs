//! Derives a container's health from check results, as Docker does (Compose Specification, 05, `healthcheck`).
//!
//! The prober runs the checks. `check_schedule` decides when, and which failures count.

mod check_schedule;

use proto_model::spec::{HealthCheck, HealthSpec};
use proto_model::task_state::Health;
use serde::{Deserialize, Serialize};

pub use check_schedule::CheckSchedule;

/// The result of one health check. A check that Docker could not run produces none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    pub passed: bool,
    /// Whether a failure counts towards `retries`; false for extra checks ahead of Docker's schedule.
    pub counts: bool,
    /// The check's output, truncated, for display.
    pub output: String,
}

/// The health check state of one container run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct History {
    /// Counted failures in a row.
    pub failures: u32,
    /// A check has passed, which ends the start period.
    pub ever_passed: bool,
    pub health: Health,
}

/// The health check that applies to a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effective<'a> {
    /// The image's check applies, but the image has not been inspected yet.
    Unknown,
    None,
    Check(&'a HealthCheck),
}

/// The image's `HEALTHCHECK`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImageCheck {
    Absent,
    Present(HealthCheck),
}

/// Chooses between the manifest's health check and the image's.
pub fn effective<'a>(spec: &'a HealthSpec, image: Option<&'a ImageCheck>) -> Effective<'a> {
    match (spec, image) {
        (HealthSpec::Disabled, _) | (HealthSpec::FromImage, Some(ImageCheck::Absent)) => Effective::None,
        (HealthSpec::Check(check), _) | (HealthSpec::FromImage, Some(ImageCheck::Present(check))) => {
            Effective::Check(check)
        }
        (HealthSpec::FromImage, None) => Effective::Unknown,
    }
}

impl Effective<'_> {
    /// Health of a process that has just started.
    pub fn at_start(&self) -> Health {
        match self {
            Effective::None => Health::None,
            Effective::Unknown | Effective::Check(_) => Health::Starting,
        }
    }
}

/// The updated history after one more check result.
pub fn evaluate(check: &HealthCheck, history: &History, sample: &Sample) -> History {
    if sample.passed {
        return History { failures: 0, ever_passed: true, health: Health::Healthy };
    }
    if !sample.counts {
        return history.clone();
    }
    let failures = history.failures.saturating_add(1);
    let health = if failures >= check.retries.max(1) { Health::Unhealthy } else { history.health };
    History { failures, health, ever_passed: history.ever_passed }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto_model::spec::Probe;

    fn check(retries: u32) -> HealthCheck {
        HealthCheck {
            probe: Probe::Tcp { port: 80 },
            interval_ms: 5_000,
            timeout_ms: 1_000,
            retries,
            start_period_ms: 0,
            start_interval_ms: 1_000,
        }
    }

    /// Samples as `+` passed, `-` failed, `.` failed without counting, and what each leads to: s(tarting) h(ealthy) u(nhealthy).
    fn run(check: &HealthCheck, samples: &str) -> String {
        let mut history = History { health: Health::Starting, ..History::default() };
        let mut out = String::new();
        for sign in samples.chars() {
            history =
                evaluate(check, &history, &Sample { passed: sign == '+', counts: sign != '.', output: String::new() });
            out.push(history.health.as_str().chars().next().unwrap());
        }
        out
    }

    #[test]
    fn judgements() {
        let table = [
            (3, "+---+", "hhhuh"),
            (3, "---", "ssu"),
            (3, "--+--+", "sshhhh"),
            (3, "-..-..-.", "ssssssuu"),
            (3, "....+", "ssssh"),
            (1, "-", "u"),
            (0, "-", "u"),
        ];
        for (retries, samples, expected) in table {
            assert_eq!(run(&check(retries), samples), expected, "{retries} {samples}");
        }
    }

    #[test]
    fn the_manifest_overrules_the_image() {
        let image = ImageCheck::Present(check(9));
        let own = HealthSpec::Check(check(1));
        assert_eq!(effective(&own, Some(&image)), Effective::Check(&check(1)));
        assert_eq!(effective(&HealthSpec::Disabled, Some(&image)), Effective::None);
        assert_eq!(effective(&HealthSpec::FromImage, Some(&image)), Effective::Check(&check(9)));
        assert_eq!(effective(&HealthSpec::FromImage, Some(&ImageCheck::Absent)), Effective::None);
        assert_eq!(effective(&HealthSpec::FromImage, None), Effective::Unknown);
    }
}
