//! What is said about a volume that was reverted: the same words in refusals, events, alerts and `ctl why`.

use proto_model::command;

use super::promotion;
use crate::model::Volume;
use crate::state::State;

pub fn cause(state: &State, volume: &Volume) -> String {
    if volume.is_in_doubt {
        return format!(
            "volume {} may have older data than it had before, because files on {} were put back or replaced",
            volume.key.title(),
            state.node_name(volume.key.node)
        );
    }
    format!(
        "volume {} has older data than it had before, as if {} was restored from a snapshot",
        volume.key.title(),
        state.node_name(volume.key.node)
    )
}

/// The commands between which an operator chooses.
pub fn choices(state: &State, volume: &Volume) -> String {
    let choices = choices_once_adopted(state, volume);
    if !state.is_paused() {
        return choices;
    }
    format!(
        "its containers keep running on that data until you run `{}`. Then, {choices}",
        command!("ctl cluster adopt")
    )
}

fn choices_once_adopted(state: &State, volume: &Volume) -> String {
    let title = volume.key.title();
    let keep = command!("ctl volume use {} --node {}", title, state.node_name(volume.key.node));
    let newer = volume.standby.present_mirror().filter(|mirror| state.node(mirror.node).is_some());
    let is = if volume.is_in_doubt { "may be" } else { "is" };
    match newer.filter(|_| volume.standby.is_newer) {
        Some(mirror) if let Err(why) = promotion::of(state, volume) => format!(
            "the standby copy on {} {is} newer, but {why}. Fix that first, and then switch to the copy with `{}`. To \
             keep the older data, run `{keep}`. Either way, the other data is kept",
            state.node_name(mirror.node),
            command!("ctl volume promote {}", title)
        ),
        Some(mirror) if volume.is_in_doubt => format!(
            "to switch to the standby copy on {}, run `{}`. If the volume has the data that you want, run `{keep}`. \
             Either way, the other data is kept",
            state.node_name(mirror.node),
            command!("ctl volume promote {}", title)
        ),
        Some(mirror) => format!(
            "to switch to the newer standby copy on {}, run `{}`. To keep the older data, run `{keep}`. Either way, \
             the other data is kept",
            state.node_name(mirror.node),
            command!("ctl volume promote {}", title)
        ),
        None if volume.backups.last_good.is_some() => format!(
            "if `{}` shows a newer backup, restore it with `{}`. To keep the older data, run `{keep}`",
            command!("ctl backup list {}", volume.key.project),
            command!("ctl backup restore {}", title)
        ),
        None => format!("no copy is known to be newer. To keep the older data, run `{keep}`"),
    }
}

/// Precedes the question whether to promote, if the standby copy is newer. State may not know the copy's age.
pub fn promotion_note(state: &State, volume: &Volume) -> Option<String> {
    let mirror = volume.standby.mirror().filter(|_| volume.standby.is_newer && !volume.is_in_doubt)?;
    Some(format!(
        "the standby copy on {} is newer than volume {}, which was reverted. If you switch to it, only what was \
         written after that copy was taken will be missing. The reverted volume on {} is not deleted",
        state.node_name(mirror.node),
        volume.key.title(),
        state.node_name(volume.key.node)
    ))
}
