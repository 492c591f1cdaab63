//! Judges whether a new version answers worse than the old one.
//!
//! If both are equally good, each bad answer is the new version's with a probability equal to its share of requests.
//! The evidence is the likelihood ratio of "it is several times worse" against that. For an equally good version, it
//! reaches `n` with a probability of at most about 1 in `n`, however often it is looked at (Ville's inequality).

use proto_model::load::Answers;

use crate::words::span;

/// The evidence at which a version is rejected. A release has several steps, and each tests errors and latency.
const REJECT_AT: f64 = 3_000.0;
/// The evidence at which a step is prolonged.
const DOUBT_AT: f64 = 20.0;
/// How many times worse the alternatives are.
const FACTORS: [f64; 3] = [2.0, 5.0, 50.0];
/// No answer is slow below this. It is a power of two, like the buckets.
const SLOW_MIN_MS: u64 = 128;
/// Gateways stop the clock of a request a little later than this.
pub const SLOW_MAX_MS: u64 = 8_192;
/// With fewer answers from either version, a comparison says little.
pub(super) const ANSWERS_MIN: u64 = 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    NotWorse,
    /// More answers may show that it is worse.
    Doubtful,
    /// With the figures.
    Worse(String),
}

pub fn by_errors(old: &Answers, new: &Answers) -> Verdict {
    by_bad_answers([old.failed, old.total], [new.failed, new.total], || describe_errors(old, new))
}

/// Clients cause some 4xx responses on any version, so less than twice the old version's rate is not judged.
pub(super) fn by_client_errors(old: &Answers, new: &Answers) -> Verdict {
    let rate = |answers: &Answers| answers.client_errors as f64 / answers.total.max(1) as f64;
    if rate(new) < 2.0 * rate(old) {
        return Verdict::NotWorse;
    }
    by_bad_answers([old.client_errors, old.total], [new.client_errors, new.total], || describe_client_errors(old, new))
}

/// A version with mostly bad answers does not pass merely because the old one has had too few to compare.
fn by_bad_answers(old: [u64; 2], new: [u64; 2], figures: impl Fn() -> String) -> Verdict {
    let [[old_bad, old_all], [new_bad, new_all]] = [old, new];
    if old_all < ANSWERS_MIN && old_bad == 0 && new_bad >= (ANSWERS_MIN / 2).max(new_all / 2) {
        return Verdict::Worse(figures());
    }
    match verdict(old, new, figures) {
        Verdict::NotWorse if old_bad == 0 && new_bad > new_all / 2 => Verdict::Doubtful,
        verdict => verdict,
    }
}

/// An answer is slow if it takes twice the old version's 95th percentile. Less than a tenth of them is not judged.
pub fn by_latency(old: &Answers, new: &Answers) -> Verdict {
    let slow_ms = (2 * old.p95_ms()).clamp(SLOW_MIN_MS, SLOW_MAX_MS);
    let [old, new] = [old, new].map(|answers| [answers.at_least(slow_ms), answers.at_least(0)]);
    if new[0] <= new[1] / 10 {
        return Verdict::NotWorse;
    }
    verdict(old, new, || figures(&format!("took {} or longer", span(slow_ms)), old, new))
}

/// The failures, and the 4xx responses if there were any.
pub(super) fn describe_answers(old: &Answers, new: &Answers) -> String {
    match old.client_errors.max(new.client_errors) {
        0 => describe_errors(old, new),
        _ => format!("{}; {}", describe_errors(old, new), describe_client_errors(old, new)),
    }
}

fn describe_client_errors(old: &Answers, new: &Answers) -> String {
    figures("got a 4xx status", [old.client_errors, old.total], [new.client_errors, new.total])
}

fn describe_errors(old: &Answers, new: &Answers) -> String {
    figures("failed", [old.failed, old.total], [new.failed, new.total])
}

fn figures(what: &str, old: [u64; 2], new: [u64; 2]) -> String {
    format!(
        "{} of {} requests {what} on the new version, and {} of {} on the old version",
        new[0], new[1], old[0], old[1]
    )
}

/// Each side has its bad answers and all its answers.
fn verdict(old: [u64; 2], new: [u64; 2], figures: impl Fn() -> String) -> Verdict {
    let [[old_bad, old_all], [new_bad, new_all]] = [old, new].map(|side| side.map(|count| count as f64));
    let share = new_all / (old_all + new_all).max(1.0);
    let ratio =
        |factor: &f64| (new_bad * factor.ln() - (old_bad + new_bad) * (share * factor + 1.0 - share).ln()).exp();
    match FACTORS.iter().map(ratio).sum::<f64>() / FACTORS.len() as f64 {
        REJECT_AT.. => Verdict::Worse(figures()),
        DOUBT_AT.. => Verdict::Doubtful,
        _ => Verdict::NotWorse,
    }
}
