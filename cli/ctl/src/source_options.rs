//! Applies to a loaded Compose file what the project's Git source adds: host names, and files to do without.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compose::{Input, LoadOptions, Loaded, Notice, NoticeKind, Stored};
use proto::command;
use proto::preview::parent_of_group;
use proto::source_hosts::{HostOutcome, add_routes, known_ports};
use proto::spec::MountSource;
use proto::web_ports::target_of;

use crate::ship::paths::found;

pub fn apply(loaded: &mut Loaded, options: &LoadOptions, stored: &Stored) {
    let is_preview = parent_of_group(&stored.project).is_some();
    let mut notes = drop_ignored_mounts(loaded, stored);
    let set = command!("{} source set {} --host SERVICE:PORT=HOST", stored.ctl, stored.project);
    for host in stored.hosts.iter().filter(|_| !is_preview) {
        let Some((service, port)) = loaded.spec.services.get(&host.service).zip(host.port) else { continue };
        let known = known_ports(service);
        if !known.is_empty() && !known.contains(&target_of(service, port)) {
            let text = format!(
                "the host name `{host}` leads to a port that the file neither publishes nor exposes; if `{}` does not \
                 listen there, an admin can give all names anew with `{set}`",
                host.service
            );
            notes.push((NoticeKind::LikelyMistake, text));
        }
    }
    for (outcome, text) in add_routes(&mut loaded.spec, &stored.hosts) {
        let kind = match outcome {
            // A pull request may rename the service, and then gets its link as if production had no host name.
            _ if is_preview => continue,
            HostOutcome::Added => {
                notes.push((NoticeKind::FromSource, text));
                continue;
            }
            HostOutcome::Overridden => NoticeKind::SourceHostOverridden,
            HostOutcome::Unusable => NoticeKind::SourceHostUnusable,
        };
        notes.push((kind, format!("{text}; an admin can give all names anew with `{set}`, or none with --unset host")));
    }
    let is_closed = loaded.spec.services.values().all(|service| service.routes.is_empty() && service.ports.is_empty());
    if is_closed && !is_preview && matches!(options.inputs.first(), Some(Input::Dockerfile)) {
        let host = command!("{} source set {} --host app:PORT=HOST", stored.ctl, stored.project);
        let or = stored.checkout.as_ref().map(|_| format!(", or run `{host}`")).unwrap_or_default();
        let text = format!(
            "the Dockerfile exposes no port that is usual for web pages, so no visitor reaches `app`; \
             add `EXPOSE` to it, or a compose.yaml with `ports`{or}"
        );
        notes.push((NoticeKind::NotReachable, text));
    }
    let file = loaded.spans.locate("services").map(|at| at.file).unwrap_or_default();
    loaded.notices.extend(notes.into_iter().map(|(kind, text)| Notice {
        file: file.clone(),
        line: 0,
        col: 0,
        text,
        kind,
    }));
}

fn drop_ignored_mounts(loaded: &mut Loaded, stored: &Stored) -> Vec<(NoticeKind, String)> {
    let ignored = stored.checkout.iter().flat_map(|checkout| &checkout.ignored);
    let is_dropped = |path: &String| {
        ignored.clone().any(|one| one == Path::new(path)) && proto::spec::is_file(path) && !Path::new(path).exists()
    };
    let dropped = Vec::from_iter(loaded.relative_paths.extract_if(.., is_dropped));
    let mut written = BTreeSet::new();
    for service in loaded.spec.services.values_mut().filter(|_| !dropped.is_empty()) {
        Arc::make_mut(&mut service.container).mounts.retain(|mount| match &mount.source {
            MountSource::Bind { path, .. } if dropped.contains(path) => {
                written.extend((!mount.read_only).then(|| PathBuf::from(path)));
                false
            }
            _ => true,
        });
    }
    let note = |path: &Path| {
        let key = found::key(&loaded.dir, path);
        let text = format!("{key} is not mounted, because the commit lacks it and the source ignores it");
        match written.contains(path) {
            true => (NoticeKind::LikelyMistake, format!("{text}; what is written there is lost with its container")),
            false => (NoticeKind::FromSource, text),
        }
    };
    dropped.iter().map(Path::new).map(note).collect()
}
