//! Makes up commands about deleted volumes, on nodes whose agents keep them.

use orchestrator::engine::Command;
use orchestrator::engine::command::VolumeAction;
use orchestrator::engine::model::VolumeKey;
use orchestrator::engine::model::deleted::SetAsideChange;
use proto::node::FEATURE_SET_ASIDE;

use super::draw::Draw;
use super::projects::with_database;

pub(super) fn set_up(draw: &Draw<'_>) -> Vec<Command> {
    let upgraded = draw.state.nodes().map(|node| {
        let mut info = (*node.info).clone();
        info.features.insert(FEATURE_SET_ASIDE.to_owned());
        Command::RegisterNode { info }
    });
    let change = SetAsideChange::Configure { keep_deleted_ms: draw.number(20_000) };
    upgraded.chain([Command::ChangeSetAside { change }]).collect()
}

pub(super) fn change(draw: &Draw<'_>) -> Command {
    let deleted = draw.known(draw.state.deleted_volumes().cloned()).filter(|_| draw.chance(800));
    let deleted = deleted.map(|one| (one.project().clone(), one.kept_as.clone(), one.node()));
    let recorded = || draw.volume().map(|one| (one.key.project.clone(), one.docker_name.clone(), one.key.node));
    let (project, docker_name, node) =
        deleted.or_else(recorded).unwrap_or_else(|| (draw.project(), draw.text(), draw.node()));
    match draw.range(0, 9) {
        0..3 => Command::DeleteProject { project, volumes: true, expected_release: None },
        3 => {
            let spec = Box::new(with_database(draw, &project).for_version(draw.state.version()));
            Command::PutProject { spec, expected_release: None, prune: true }
        }
        4 | 5 => {
            let volume = VolumeKey::unnamed(&project, &docker_name, node);
            Command::ChangeVolume {
                volume,
                action: draw.one(&[VolumeAction::Remove, VolumeAction::Use, VolumeAction::Lock]),
            }
        }
        6 => {
            let volumes = draw.state.deleted_volumes().filter(|_| draw.flip()).map(|one| one.was.clone()).collect();
            Command::ChangeSetAside { change: SetAsideChange::Recovered { volumes } }
        }
        _ => Command::ChangeSetAside { change: SetAsideChange::Recover { project, docker_name, node } },
    }
}
