//! The commands about deleted volumes, known since version 13, under the names of their fixtures.

use orchestrator_engine::command::VolumeAction;
use orchestrator_engine::model::VolumeKey;
use orchestrator_engine::model::deleted::SetAsideChange;
use orchestrator_engine::plan::{Change, Planned};
use orchestrator_engine::{Command, Outcome, Plan, Reason, Stamped, State, apply};
use proto::id::ProjectName;
use proto::inventory::{Found, Inventory};
use proto::node::FEATURE_SET_ASIDE;
use proto::revision::{Time, Wall};

use super::sample::every_command;

fn accept(state: &mut State, command: Command) {
    let outcome = apply(state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
}

fn plan(state: &State, change: Change, reason: Reason) -> Command {
    let changes = vec![Planned { change, requires: Vec::new(), reason }];
    Command::ApplyPlan { plan: Plan { base: state.revision(), changes, unplaced: Vec::new() } }
}

/// The commands, and a State with deleted volumes that are pending, kept and being purged.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let registration = every_command().into_iter().find_map(|(_, command)| match command {
        Command::RegisterNode { info } => Some(info),
        _ => None,
    });
    let mut info = registration.expect("there is one");
    info.features.insert(FEATURE_SET_ASIDE.to_owned());
    let (node, shop) = (info.id, "shop".parse::<ProjectName>().expect("a name"));
    let found = ["a", "b", "c"].map(|name| (name.to_owned(), Found { project: shop.to_string(), ..Found::default() }));
    let inventory = Box::new(Inventory { found: found.into(), ..Inventory::default() });
    let configure = Command::ChangeSetAside { change: SetAsideChange::Configure { keep_deleted_ms: 60_000 } };
    let key = |name: &str| VolumeKey::unnamed(&shop, name, node);
    let remove = |name: &str| Command::ChangeVolume { volume: key(name), action: VolumeAction::Remove };
    let mut state = State::empty();
    let begin = [every_command().remove(0).1, Command::RaiseVersion { to: 13 }, Command::RegisterNode { info }];
    let rest = [Command::ReportInventory { node, inventory }, configure.clone(), remove("a"), remove("b"), remove("c")];
    begin.into_iter().chain(rest).for_each(|command| accept(&mut state, command));
    for name in ["a", "b"] {
        let forget = plan(&state, Change::ForgetVolume { volume: key(name) }, Reason::Unreferenced);
        accept(&mut state, forget);
    }
    let names = Vec::from_iter(state.deleted_volumes().map(|one| one.kept_as.clone()));
    accept(&mut state, remove(&names[1]));
    let change = SetAsideChange::Recover { project: shop.clone(), docker_name: names[0].clone(), node };
    let purge = plan(&state, Change::PurgeVolume { node, kept_as: names[0].clone() }, Reason::DeletionExpired);
    let recover = Command::ChangeSetAside { change };
    let volumes = state.deleted_volumes().map(|one| one.was.clone()).collect();
    let recovered = Command::ChangeSetAside { change: SetAsideChange::Recovered { volumes } };
    let names = ["configure-keep-deleted-13", "recover-volume-13", "volumes-recovered-13", "purge-volume-13"];
    (names.into_iter().zip([configure, recover, recovered, purge]).collect(), state)
}
