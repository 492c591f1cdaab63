//! Finds the files that a project mounts from its hosts, and that are not there.

use compose::Loaded;
use proto::needs::Grants;
use proto::spec::ProjectSpec;
use proto::v1;

use super::Shipment;
use super::obstacles::problem_at;
use crate::exit::Failure;
use crate::notice::NoticeKind;
use crate::output::Terminal;

/// For a dev cluster, whose host is this machine.
pub fn missing_here(loaded: &Loaded) -> Option<Failure> {
    let mut problems = Vec::new();
    for (name, service) in &loaded.spec.services {
        for (index, mount) in service.container.mounts.iter().enumerate() {
            let Some(path) = mount.needed_on_host().filter(|path| is_absent(path)) else { continue };
            let message = format!("`{path}` cannot be mounted at {}, because it is not on this host", mount.target);
            let field = format!("services.{name}.volumes[{index}]");
            problems.push(problem_at(loaded, &field, message, "create the file or directory, or correct the path"));
        }
    }
    (!problems.is_empty()).then(|| missing(problems.len()).with_problems(problems))
}

fn is_absent(path: &str) -> bool {
    std::fs::metadata(path).is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
}

/// Asks the cluster, as if the `assumed` grants had been made. A path that the release can do without gets a note.
pub async fn missing_on_nodes(
    terminal: &mut Terminal,
    shipment: Shipment<'_>,
    spec: &ProjectSpec,
    assumed: &Grants,
) -> Option<Failure> {
    spec.services.values().flat_map(|service| &service.container.mounts).find_map(|mount| mount.needed_on_host())?;
    let grant = assumed.iter().map(ToString::to_string).collect();
    // An older server cannot tell. The agents check in any case.
    let answer = shipment.client.call(v1::CheckHostPathsRequest { project: Some(spec.into()), grant }).await.ok()?;
    let mut lines = Vec::new();
    for one in answer.missing {
        let line = format!("{} mounts `{}`, which does not exist on {}", one.service, one.path, one.node);
        if one.blocks {
            lines.push(line);
        } else {
            let text = format!("{line}; its containers cannot start there until it does");
            terminal.notice(NoticeKind::HostPathMissing, text);
        }
    }
    let hint = "copy each missing host path to the named node, or correct the path. To upload a file from this \
         machine, use a relative path";
    (!lines.is_empty()).then(|| missing(lines.len()).lines(lines).hint(hint))
}

fn missing(count: usize) -> Failure {
    Failure::refused(if count == 1 { "a host path to mount is missing" } else { "host paths to mount are missing" })
}
