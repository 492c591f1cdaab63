//! The steps that make a volume of a host directory, which Wherry does not copy.

use proto_model::command;

use crate::model::Volume;
use crate::state::State;

/// `None` unless a service mounts the directory. The steps leave the directory as it is.
pub fn steps_to_volume(state: &State, directory: &Volume) -> Option<String> {
    let (project, path) = (&directory.key.project, &directory.docker_name);
    let users =
        state.services_of(project).filter(|s| directory.is_path() && !s.removing && !s.is_one_off() && s.mounts(path));
    let users = Vec::from_iter(users);
    let mount = users.first()?.spec.container.mounts.iter().find(|mount| mount.host_path() == Some(path))?;
    let is_free = |key: &String| {
        let name = format!("{project}_{key}");
        !state.project(project).is_some_and(|known| known.volumes().contains_key(key))
            && state.records_of(&name).next().is_none()
            && state.found_on(&name).next().is_none()
    };
    let key =
        (1..).map(|number| if number == 1 { "data".to_owned() } else { format!("data{number}") }).find(is_free)?;
    let name = format!("{project}_{key}");
    let stop = Vec::from_iter(users.iter().map(|user| command!("ctl stop {}", user.key).to_string())).join(" && ");
    let copy = format!(
        "{} && {} \"$({})\"",
        command!("docker volume create {}", name),
        command!("cp -aT {}", format!("{path}/.")),
        command!("docker volume inspect -f {} {}", "{{.Mountpoint}}", name)
    );
    Some(format!(
        "To make a volume of {path} and keep the directory: (1) run `{stop}`; (2) as root on {}, run `{copy}`; (3) in the \
         Compose file, mount `{key}:{}` in its place, and declare the volume `{key}` with `x-wherry: {{backup: \
         {{schedule: ..., to: TARGET}}}}`; (4) run `ctl apply`",
        state.node_name(directory.key.node),
        mount.target
    ))
}
