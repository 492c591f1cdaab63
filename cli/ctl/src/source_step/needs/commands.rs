//! Words what a commit needs as the commands that provide it, for the failure of an attempt.

use std::collections::BTreeSet;

use proto::hint::CommandLine;
use proto::id::ProjectName;
use proto::preview::group_of;
use proto::{command, v1};

use crate::exit::{Failure, FailureKind};
use crate::manifest_loader::first_names;
use crate::ship::paths::mapping::MODES;

/// Leaves the failure as it is if the commit needs nothing, or only what is optional.
pub(super) fn add_to(
    mut failure: Failure,
    needs: &v1::SourceNeeds,
    project: &ProjectName,
    step: &v1::DeployStep,
    hosts: &[String],
) -> Failure {
    let Some(chosen) = needs.choices.first() else { return failure };
    let (mut lines, mut commands) = (Vec::new(), Vec::new());
    // All variables of a bare Dockerfile are optional.
    if !chosen.path.ends_with(compose::DOCKERFILE) {
        let group = step.parent.parse().ok().and_then(|parent| group_of(&parent).ok());
        add_variables(needs, group.as_ref().unwrap_or(project), &mut lines, &mut commands);
    }
    lines.extend(
        needs.permissions.iter().map(|one| format!("the permission {}, which allows {}", one.name, one.allows)),
    );
    let permissions = Vec::from_iter(needs.permissions.iter().map(|one| one.name.as_str())).join(",");
    commands.extend((!permissions.is_empty()).then(|| command!("ctl permission grant {} -p {}", permissions, project)));
    // A pull request changes no option of its parent's source.
    let is_refused = |offer: &&v1::HostOffer| {
        let field = format!("services.{}.ports: ", offer.service);
        !hosts.iter().any(|host| host.split([':', '=']).next() == Some(&offer.service))
            && failure.problems.iter().any(|problem| problem.message.starts_with(&field))
    };
    let taken = Vec::from_iter(needs.hosts.iter().filter(is_refused).map(with_any_host));
    let options = step.parent.is_empty().then(|| {
        lines.extend(taken.iter().map(|host| format!("a host name in place of a port that is taken: {host}")));
        let all = hosts.iter().filter(|_| !taken.is_empty()).chain(&taken).map(|host| command!("--host {}", host));
        CommandLine::from_iter(source_options(needs, chosen, step, &mut lines).into_iter().chain(all))
    });
    if lines.is_empty() {
        return failure;
    }
    commands.push(match options.filter(|options| !options.is_empty()) {
        None => command!("ctl source sync {}", project),
        Some(options) => command!("ctl source set {} {}", project, options),
    });
    let suggested = needs.hosts.iter().filter(|offer| offer.is_suggested && taken.is_empty());
    if let [first, others @ ..] = &Vec::from_iter(suggested.map(with_any_host))[..] {
        let set = command!("ctl source set {} --host {}", project, first);
        let others = String::from_iter(others.iter().map(|other| format!(", or with {other}")));
        lines.push(format!("optionally a host name for HTTPS: `{set}`{others}"));
    }
    failure.detail.push("the commit needs:".to_owned());
    failure.detail.extend(lines.iter().chain(&needs.problems).map(|line| format!("- {line}")));
    // A source has no flags of `ctl apply`.
    if failure.kind == FailureKind::DirectoryMode && !needs.directories.is_empty() {
        (failure.kind, failure.hints) = (FailureKind::Other, Vec::new());
    }
    let commands = Vec::from_iter(commands.iter().map(|command| format!("`{command}`"))).join(", then ");
    failure.hints.insert(0, format!("to provide all that the commit needs, an admin can run {commands}"));
    failure
}

fn with_any_host(offer: &v1::HostOffer) -> String {
    let port = if offer.port == 0 { String::new() } else { format!(":{}", offer.port) };
    format!("{}{port}=HOST", offer.service)
}

fn add_variables(
    needs: &v1::SourceNeeds,
    project: &ProjectName,
    lines: &mut Vec<String>,
    commands: &mut Vec<CommandLine>,
) {
    let files = needs.files.iter().filter(|file| !file.env_file.is_empty());
    // `None` stands for the variables that only the Compose file itself uses.
    for file in [None].into_iter().chain(files.map(Some)) {
        let is_own = |one: &&v1::MissingVariable| {
            file.map_or(one.env_files.is_empty(), |file| one.env_files.contains(&file.env_file))
        };
        let own = Vec::from_iter(needs.variables.iter().filter(is_own));
        let names = first_names(&BTreeSet::from_iter(own.iter().map(|one| one.name.clone())));
        let target = CommandLine::from_iter(
            file.map(|file| command!("--for {}", file.env_file)).into_iter().chain([command!("-p {}", project)]),
        );
        lines.push(match file {
            None if own.is_empty() => continue,
            None => format!("a FILE with the variables {names}"),
            Some(file) if own.is_empty() => format!(
                "a FILE with the variables of {}; if it has none, give the source {}",
                file.env_file,
                command!("--ignore {}", file.path)
            ),
            Some(file) => format!(
                "a FILE in place of {}, such as a copy of {} with your values: {names}",
                file.env_file, file.example
            ),
        });
        // These come first, so that FILE has the last word. An import keeps them plain.
        let plain = own.iter().filter(|one| !one.plain_because.is_empty());
        let pair = |one: &&v1::MissingVariable| {
            command!("{}", format!("{}={}", one.name, one.example.as_deref().unwrap_or("VALUE")))
        };
        let pairs = CommandLine::from_iter(plain.map(pair));
        commands.extend((!pairs.is_empty()).then(|| command!("ctl env set --plain {} {}", pairs, target)));
        commands.push(command!("ctl env import FILE {}", target));
    }
}

/// An option that can be repeated replaces its whole list, so the present values are given again.
fn source_options(
    needs: &v1::SourceNeeds,
    chosen: &v1::ComposeChoice,
    step: &v1::DeployStep,
    lines: &mut Vec<String>,
) -> Vec<CommandLine> {
    let mut options = Vec::new();
    if (&chosen.directory, &chosen.files) != (&step.directory, &step.files) {
        let all = Vec::from_iter(needs.choices.iter().map(|choice| choice.path.as_str())).join(", ");
        lines.push(format!("a file to deploy, of these: {all}"));
        options.push(if chosen.directory.is_empty() {
            command!("--unset path")
        } else {
            command!("--path {}", chosen.directory)
        });
        options.extend(chosen.files.iter().map(|file| command!("--file {}", file)));
    }
    let mut modes = Vec::new();
    for directory in &needs.directories {
        let (mode, purpose) = MODES
            .into_iter()
            .find(|(mode, _)| directory.modes.first().is_some_and(|first| first == mode))
            .unwrap_or(MODES[0]);
        lines.push(format!(
            "a mode for the writable {}: {}. `{mode}` is {purpose}",
            directory.path,
            directory.modes.join(", ")
        ));
        modes.push(format!("{}={mode}", directory.path));
    }
    let present = step.directory_modes.iter().filter(|_| !modes.is_empty());
    options.extend(present.chain(&modes).map(|mode| command!("--directory {}", mode)));
    let mounted = Vec::from_iter(needs.files.iter().filter(|file| file.env_file.is_empty()).map(|file| &file.path));
    lines.extend(mounted.iter().map(|path| format!("the mounted file {path}, unless --ignore deploys without it")));
    let present = step.ignored_paths.iter().filter(|_| !mounted.is_empty());
    options.extend(present.chain(mounted.iter().copied()).map(|path| command!("--ignore {}", path)));
    options
}
