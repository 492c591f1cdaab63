//! Gives the preview's hosts to the text of a Compose file that is outside the spec, and finds where production's remain.
//!
//! Files are never changed: they are the repository's, and may be signed or compiled.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use compose::{Disk, Loaded, Sources};
use proto::build::Dockerfile;
use proto::id::ProjectName;
use proto::preview::{PreviewTerms, RenamedHosts};
use proto::spec::{BlobKind, ServiceSpec};

/// The search is only for a warning, so it must not hold up the preview of a large repository.
const SEARCHED_ENTRIES_MAX: usize = 5_000;
const SEARCHED_FILE_MAX_BYTES: usize = 1 << 20;
const SEARCHED_MAX_BYTES: usize = 32 << 20;
/// Of the places in the warning.
const NAMED: usize = 10;

/// Renames the hosts in build arguments and in the `content` of configs. Returns a sentence for each change.
pub fn rename(loaded: &mut Loaded, hosts: &RenamedHosts) -> Vec<String> {
    let mut changes = Vec::new();
    for (service, build) in &mut loaded.builds {
        let renamed = build.args.iter_mut().filter_map(|(key, value)| hosts.rename_in(value).then_some(&**key));
        let renamed = Vec::from_iter(renamed).join(", ");
        let change = format!("{service}: the preview's hosts are used in the build arguments {renamed}");
        changes.extend((!renamed.is_empty()).then_some(change));
    }
    let fields = BTreeSet::from_iter(loaded.spans.iter().map(|(field, _)| field));
    for blob in loaded.blobs.iter_mut().filter(|blob| blob.kind == BlobKind::Config) {
        if fields.contains(format!("configs.{}.content", blob.name).as_str())
            && let Ok(mut text) = std::str::from_utf8(&blob.content).map(str::to_owned)
            && hosts.rename_in(&mut text)
        {
            blob.content = text.into_bytes().into();
            changes.push(format!("the preview's hosts are used in config {}", blob.name));
        }
    }
    changes
}

/// The warning that names the places that still have a host of `parent`, if there are any.
pub fn remaining(loaded: &Loaded, hosts: &RenamedHosts, terms: &PreviewTerms, parent: &ProjectName) -> Option<String> {
    let mut places = Vec::new();
    let mut search = |place: String, text: &str| {
        places.extend(hosts.remaining_in(text, terms, parent).map(|host| format!("{place} ({host})")));
    };
    for (name, service) in &loaded.spec.services {
        texts(service).iter().for_each(|(key, text)| search(format!("{key} of {name}"), text));
    }
    for (name, build) in &loaded.builds {
        build.args.iter().for_each(|(key, value)| search(format!("build argument {key} of {name}"), value));
        if let Dockerfile::Inline(text) = &build.dockerfile {
            search(format!("the Dockerfile of {name}"), text);
        }
    }
    for blob in &loaded.blobs {
        let kind = if blob.kind == BlobKind::Config { "config" } else { "secret" };
        search(format!("{kind} {}", blob.name), std::str::from_utf8(&blob.content).unwrap_or_default());
    }
    for (path, text) in read(files(loaded)) {
        search(format!("file {:?}", path.strip_prefix(&loaded.dir).unwrap_or(&path)), &text);
    }
    let more = places.len().checked_sub(NAMED).filter(|more| *more > 0).map(|more| format!(" and {more} more"));
    places.truncate(NAMED);
    (!places.is_empty()).then(|| {
        format!(
            "production's host names remain in {}{}, so the preview may call production, or set cookies that browsers \
             refuse. Set other values in compose.preview.yaml, where ${{WHERRY_PREVIEW_URL}} is the preview's link",
            places.join(", "),
            more.unwrap_or_default()
        )
    })
}

/// Each with its name in the warning. The image is left out, since production's registry is also the preview's.
fn texts(service: &ServiceSpec) -> Vec<(String, String)> {
    let container = &service.container;
    let keys = [
        ("the command", format!("{:?} {:?}", container.entrypoint, container.command)),
        ("the hooks", format!("{:?}", container.hooks)),
        ("the health check", format!("{:?}", service.health)),
        ("the labels", format!("{:?} {:?}", container.labels.values(), service.labels.values())),
        ("the DNS settings", format!("{:?} {:?} {:?}", container.hostname, container.naming, service.aliases)),
        ("the routes", format!("{:?}", Vec::from_iter(service.routes.iter().map(|route| &route.middlewares)))),
    ];
    let variables = container.environment.iter().map(|(key, value)| (format!("variable {key}"), value.clone()));
    variables.chain(keys.map(|(key, text)| (key.to_owned(), text))).collect()
}

/// What is mounted, and then what is built. Links are not followed.
fn files(loaded: &Loaded) -> Vec<PathBuf> {
    let mounted = loaded.relative_paths.iter().map(|path| (PathBuf::from(path), Default::default()));
    let (mut found, mut left) = (Vec::new(), SEARCHED_ENTRIES_MAX);
    for (root, ignore) in mounted.chain(loaded.builds.values().flat_map(builder::inputs::directories)) {
        let mut waiting = VecDeque::from([root.clone()]);
        while let Some(path) = waiting.pop_front() {
            if path.symlink_metadata().is_ok_and(|metadata| metadata.is_file()) {
                found.push(path);
            } else if !path.is_symlink() {
                let entries = std::fs::read_dir(&path).into_iter().flatten().flatten().take(left);
                let mut below = Vec::from_iter(entries.map(|entry| entry.path()));
                left -= below.len();
                below.retain(|one| may_run(one) && !ignore.ignores(&relative(one, &root)));
                below.sort();
                waiting.extend(below);
            }
        }
    }
    let mut seen = BTreeSet::new();
    found.retain(|path| seen.insert(path.clone()));
    found
}

fn relative(path: &Path, root: &Path) -> String {
    path.strip_prefix(root).unwrap_or(path).to_string_lossy().replace(std::path::MAIN_SEPARATOR, "/")
}

/// Compose files, documents and the directories of tools name production without calling it.
fn may_run(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_compose = name.contains("compose") && (name.ends_with(".yaml") || name.ends_with(".yml"));
    let is_of_tool = name == "node_modules" || name.starts_with('.') && path.is_dir();
    !(is_compose || is_of_tool || name.ends_with(".md"))
}

/// The text files among them.
fn read(files: Vec<PathBuf>) -> impl Iterator<Item = (PathBuf, String)> {
    let contents = files.into_iter().filter_map(|path| Some((Disk.read(&path, SEARCHED_FILE_MAX_BYTES).ok()?, path)));
    let within_limit = contents.scan(SEARCHED_MAX_BYTES, |left, (bytes, path)| {
        *left = left.checked_sub(bytes.len())?;
        Some((bytes, path))
    });
    within_limit.filter_map(|(bytes, path)| Some((path, String::from_utf8(bytes).ok()?)))
}

#[cfg(test)]
mod tests {
    use compose::{Input, LoadOptions};
    use proto::preview::adapt;
    use proto::revision::Revision;

    use super::*;

    const COMPOSE: &str = "name: blog-pr-1
services:
  site:
    build: .
    environment: {OWN: 'https://blog.test', COOKIES: .blog.test, FROM: ada@blog.test}
    configs: [inline, copied]
    volumes: ['./public:/public:ro']
    x-wherry: {http: {host: blog.test, port: 80}}
configs:
  inline: {content: 'url = https://blog.test/feed'}
  copied: {file: copied.md}
";

    fn loaded(dir: &Path) -> Loaded {
        std::fs::create_dir(dir.join("public")).unwrap();
        for file in ["copied.md", "public/main.js", "app.py", "ignored.py"] {
            std::fs::write(dir.join(file), "get('https://blog.test/feed')").unwrap();
        }
        for (file, text) in [("compose.yaml", COMPOSE), ("Dockerfile", "FROM a"), (".dockerignore", "ignored.py")] {
            std::fs::write(dir.join(file), text).unwrap();
        }
        let (inputs, (profiles, project_name, env)) = (vec![Input::File("compose.yaml".into())], Default::default());
        compose::load(&LoadOptions { inputs, profiles, project_name, env, working_dir: dir.to_owned() }, &Disk).unwrap()
    }

    #[test]
    fn the_files_own_text_is_renamed_and_other_places_are_named() {
        let dir = tempfile::tempdir().unwrap();
        let mut loaded = loaded(dir.path());
        let (project, domain) = (loaded.spec.name.clone(), "apps.test".to_owned());
        let (login, port_suffixes, link) = Default::default();
        let terms = PreviewTerms { project, id: Revision(1), domain, login, idle_ms: 60_000, port_suffixes, link };
        let hosts = adapt(&mut loaded.spec, &terms).hosts;
        assert_eq!(rename(&mut loaded, &hosts), ["the preview's hosts are used in config inline"]);
        let warning = remaining(&loaded, &hosts, &terms, &"blog".parse().unwrap()).unwrap();
        let expected = "remain in variable COOKIES of site (.blog.test), config copied (blog.test), \
                        file \"public/main.js\" (blog.test), file \"app.py\" (blog.test), so";
        assert!(warning.contains(expected), "{warning}");
    }

    #[test]
    fn the_search_of_files_is_limited() {
        let dir = tempfile::tempdir().unwrap();
        let (loaded, large) = (loaded(dir.path()), dir.path().join("large"));
        (0..=SEARCHED_ENTRIES_MAX).for_each(|n| std::fs::write(dir.path().join(format!("public/{n}")), "").unwrap());
        assert_eq!(files(&loaded).len(), SEARCHED_ENTRIES_MAX);
        let fitting = SEARCHED_MAX_BYTES / SEARCHED_FILE_MAX_BYTES;
        for (bytes, expected) in [(SEARCHED_FILE_MAX_BYTES, fitting), (SEARCHED_FILE_MAX_BYTES + 1, 0)] {
            std::fs::write(&large, "a".repeat(bytes)).unwrap();
            assert_eq!(read(vec![large.clone(); fitting + 1]).count(), expected);
        }
    }
}
