//! The conditions of wall clocks: the leader's has jumped, or a node's differs from it.

use proto_model::states::AlertKind::{ClockDiffers, ClockJumped};
use proto_model::states::Severity::Warning;
use proto_model::wall_clock::{describe_difference, describe_jump};

use super::{AT_ONCE, Condition, Conditions, Moment, Words};
use orchestrator_engine::state::State;

const SET_IT: &str = "run `date -u` on all hosts, also on a server that led before, and synchronise the clock that is \
    wrong, for example with `sudo timedatectl set-ntp true`. With the right time, this ends by itself within an hour";

pub(super) fn find(state: &State, moment: &Moment, found: &mut Conditions) {
    let mut add = |key: String, kind, subject: String, summary: String, meaning: &str| {
        // A table of alerts shows only the cause.
        let cause = format!("{summary}; {meaning}");
        let words = Words { summary, cause, next: SET_IT.to_owned(), command: "ctl doctor".to_owned() };
        found.insert(key, Condition::new((kind, Warning, AT_ONCE), subject, None, words));
    };
    if let Some(jump) = state.present_jump(moment.now) {
        let meaning = match state.clocks().doubt {
            Some(_) => "nothing is deleted because of it until the clock has run steadily for an hour",
            None => "that undoes its earlier jump",
        };
        let summary = format!("the leader's clock has jumped {}", describe_jump(jump.by_ms));
        add("clock".to_owned(), ClockJumped, "clock".to_owned(), summary, meaning);
    }
    let differences = &state.clocks().differences;
    let mut all = differences.iter().map(|(node, ms)| (state.node_name(*node), describe_difference(*ms)));
    // One wrong clock on the leader is one alert.
    if differences.len() > 1 && state.is_clock_contradicted() {
        let Some((host, difference)) = all.next() else { return };
        let summary = format!(
            "the clocks of {} nodes differ from the leader's; that of {host} is {difference} it",
            differences.len()
        );
        add("clocks".to_owned(), ClockDiffers, "clock".to_owned(), summary, "the leader's clock is probably wrong");
        return;
    }
    for (host, difference) in all {
        let summary = format!("the clock of {host} is {difference} the leader's");
        let meaning = "logs and backups may get wrong dates, and certificates may be refused";
        add(format!("clock/{host}"), ClockDiffers, host, summary, meaning);
    }
}
