//! `build`: what must be built before a service can run (Compose Build Specification).
//!
//! Never builds, never looks whether the directory exists: the builder does. Called by `service`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use proto_model::build::{BuildContext, BuildNetwork, BuildSecret, BuildSpec, CacheEntry, Dockerfile};
use proto_model::spec::{BlobKind, HostEntry};

use super::super::project::host_path;
use super::super::tree::{Mark, Value, shorten};
use super::{Declared, blobs, images, kernel, keys, naming};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

/// Prefixes of remote build contexts, which Docker fetches itself.
const REMOTE: [&str; 6] = ["http://", "https://", "git://", "ssh://", "git@", "github.com/"];

/// Lowers `build` of a service whose image is to be called `tag`.
pub fn build(cx: &mut Context<'_>, field: &Field<'_>, tag: &str, declared: &Declared<'_>) -> Option<BuildSpec> {
    let named = |context| BuildSpec { context, tags: vec![tag.to_owned()], ..BuildSpec::default() };
    if let Value::Scalar(_) = field.node.value {
        let text = cx.filled_text(field)?;
        return context(cx, text, field.node.at).map(named);
    }
    let mut keys = cx.map_or(field, "a directory or a map")?;
    let whole = match keys.take("context") {
        Some(field) => cx.filled_text(&field).and_then(|text| context(cx, text, field.node.at)),
        None => context(cx, ".", field.at),
    };
    let mut build = named(whole.unwrap_or_default());
    build.dockerfile = dockerfile(cx, &mut keys);
    build.args = args(cx, &mut keys);
    build.target = keys.take("target").and_then(|f| cx.filled_text(&f).map(str::to_owned));
    build.labels = keys.take("labels").map(|f| cx.labels(&f)).unwrap_or_default();
    build.no_cache = keys.take("no_cache").and_then(|f| cx.boolean(&f)).unwrap_or_default();
    build.no_cache_filter = keys.take("no_cache_filter").map(|f| stages(cx, &f)).unwrap_or_default();
    build.pull = keys.take("pull").and_then(|f| cx.boolean(&f)).unwrap_or_default();
    build.platform = keys.take("platforms").and_then(|f| platform(cx, &f));
    build.contexts = keys.take("additional_contexts").map(|f| contexts(cx, &f)).unwrap_or_default();
    build.network = keys.take("network").map(|f| network(cx, &f)).unwrap_or_default();
    build.hosts = keys.take("extra_hosts").map(|f| hosts(cx, &f)).unwrap_or_default();
    build.shm_bytes = keys.take("shm_size").and_then(|f| kernel::bytes(cx, &f)).filter(|bytes| *bytes > 0);
    build.ulimits = keys.take("ulimits").map(|f| kernel::ulimits(cx, &f)).unwrap_or_default();
    build.entitlements = entitlements(cx, &mut keys);
    build.secrets = keys.take("secrets").map(|f| secrets(cx, &f, declared)).unwrap_or_default();
    build.ssh = keys.take("ssh").map(|f| ssh(cx, &f)).unwrap_or_default();
    if let Some(field) = keys.take("tags") {
        build.tags.extend(tags(cx, &field).into_iter().filter(|other| other != tag));
    }
    cache(cx, &mut keys, &mut build);
    for key in ["provenance", "sbom"] {
        if let Some(field) = keys.take(key) {
            cx.no_effect(NoticeKind::NoEffect, &field, "images are built without attestations");
        }
    }
    keys.finish(cx, keys::BUILD);
    Some(build)
}

fn context(cx: &mut Context<'_>, text: &str, at: Mark) -> Option<BuildContext> {
    if REMOTE.iter().any(|beginning| text.starts_with(beginning)) {
        return Some(BuildContext::Remote(text.to_owned()));
    }
    match host_path(cx, at, text) {
        Ok(path) => Some(BuildContext::Directory(path)),
        Err(why) => {
            cx.problem(at, why, "specify a directory");
            None
        }
    }
}

fn dockerfile(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Dockerfile {
    let path = keys.take("dockerfile").and_then(|f| cx.filled_text(&f).map(|text| Dockerfile::Path(text.into())));
    let Some(inline) = keys.take("dockerfile_inline") else { return path.unwrap_or_default() };
    if path.is_some() {
        cx.problem(
            inline.at,
            "`dockerfile` and `dockerfile_inline` cannot be used together",
            "remove either `dockerfile` or `dockerfile_inline`",
        );
    }
    cx.filled_text(&inline).map(|text| Dockerfile::Inline(text.to_owned())).unwrap_or_default()
}

/// One name or a list. An empty name is left out, because BuildKit would take it for all stages.
fn stages(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    let names = match field.node.value {
        Value::Scalar(_) => Vec::from_iter(cx.text(field).map(str::to_owned)),
        _ => cx.text_list(field).unwrap_or_default().into_iter().map(|(name, _)| name).collect(),
    };
    names.into_iter().filter(|name| !name.is_empty()).collect()
}

fn args(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> BTreeMap<String, String> {
    let Some(field) = keys.take("args") else { return BTreeMap::new() };
    let mut args = BTreeMap::new();
    for (name, value, at) in cx.pairs(&field) {
        match value.or_else(|| cx.variable(at, &name)) {
            Some(value) => {
                cx.refuse_sealed(at, &value, &field.path);
                args.insert(name, value);
            }
            None => cx.notice(
                NoticeKind::VariableWithoutValue,
                at,
                format!("the build argument `{}` has no value, so it is not passed to the build", shorten(&name)),
            ),
        }
    }
    args
}

/// The build platform. With several, as for a multi-arch image, returns `None`: the nodes decide.
fn platform(cx: &mut Context<'_>, field: &Field<'_>) -> Option<String> {
    let items = cx.list(field)?;
    let platforms: Vec<String> = items.iter().filter_map(|item| images::platform(cx, item)).collect();
    if platforms.len() > 1 {
        let text = format!(
            "`{}` lists several platforms, so the list is ignored: the image is built for the service's `platform` \
             if that is set, and otherwise for the platforms of the cluster's nodes",
            field.path
        );
        cx.notice(NoticeKind::IgnoredSetting, field.at, text);
        return None;
    }
    platforms.into_iter().next()
}

/// Parses `additional_contexts`: directories, images and repositories by name. `service_contexts` resolves services.
fn contexts(cx: &mut Context<'_>, field: &Field<'_>) -> BTreeMap<String, BuildContext> {
    let mut contexts = BTreeMap::new();
    for (name, value, at) in cx.pairs(field) {
        let value = value.unwrap_or_default();
        if value.is_empty() {
            cx.problem(at, format!("`{}`: `{}` has no value", field.path, shorten(&name)), "write NAME=DIRECTORY");
        } else if value.starts_with("oci-layout://") {
            let message = format!("`{}`: `{}` is not supported", field.path, shorten(&value));
            cx.problem(at, message, "specify an image as `docker-image://NAME`, or specify a directory");
        } else if value.starts_with("docker-image://") || value.starts_with("service:") {
            contexts.insert(name, BuildContext::Remote(value));
        } else if let Some(context) = context(cx, &value, at) {
            contexts.insert(name, context);
        }
    }
    contexts
}

fn network(cx: &mut Context<'_>, field: &Field<'_>) -> BuildNetwork {
    match cx.filled_text(field) {
        Some("host") => BuildNetwork::Host,
        Some("none") => BuildNetwork::None,
        Some("default") | None => BuildNetwork::Default,
        Some(other) => {
            let message = format!("`{}`: a build cannot join the network `{}`", field.path, shorten(other));
            cx.problem(field.node.at, message, "use `default`, `host` or `none`");
            BuildNetwork::Default
        }
    }
}

fn hosts(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<HostEntry> {
    let hosts = naming::hosts(cx, field);
    if let Some(host) = hosts.iter().find(|host| host.address.is_none()) {
        let message =
            format!("`{}`: `host-gateway` cannot be used for `{}` during a build", field.path, shorten(&host.name));
        cx.problem(field.at, message, "specify the IP address, or use `network: host`");
    }
    hosts
}

fn entitlements(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> BTreeSet<String> {
    let listed = keys.take("entitlements").map(|f| (f.at, cx.text_list(&f).unwrap_or_default()));
    let mut all: BTreeSet<String> =
        listed.iter().flat_map(|(_, list)| list.iter().map(|(text, _)| text.clone())).collect();
    let mut at = listed.map(|(at, _)| at);
    if let Some(field) = keys.take("privileged")
        && cx.boolean(&field) == Some(true)
    {
        all.insert("security.insecure".to_owned());
        at = Some(field.at);
    }
    if let Some(at) = at.filter(|_| all.contains("security.insecure")) {
        let text = "privileged build steps run only if the Docker Engine allows `security-insecure` in its daemon.json";
        cx.notice(NoticeKind::BuildPrerequisite, at, text);
    }
    all
}

/// Reads the build's secrets, keyed by the id used in `RUN --mount=type=secret`.
fn secrets(cx: &mut Context<'_>, field: &Field<'_>, declared: &Declared<'_>) -> BTreeMap<String, BuildSecret> {
    let mut secrets = BTreeMap::new();
    for item in cx.list(field).unwrap_or_default() {
        let (source, id) = if let Value::Scalar(_) = item.node.value {
            (Some(item), None)
        } else {
            let Some(mut keys) = cx.map_or(&item, "a name or a map") else { continue };
            let (source, target) = (keys.take("source"), keys.take("target"));
            for key in ["uid", "gid", "mode"] {
                if let Some(field) = keys.take(key) {
                    let text = "set this option on `RUN --mount=type=secret` in the Dockerfile";
                    cx.no_effect(NoticeKind::NoEffect, &field, text);
                }
            }
            keys.finish(cx, &[]);
            if source.is_none() {
                cx.problem(
                    item.at,
                    format!("`{}` has no `source`", item.path),
                    "set `source` to a secret that the Compose file defines",
                );
            }
            (source, target.and_then(|f| cx.filled_text(&f).map(str::to_owned)))
        };
        let Some(source) = source else { continue };
        let Some(name) = cx.filled_text(&source) else { continue };
        if !blobs::is_declared(cx, &source, name, BlobKind::Secret, declared) {
            continue;
        }
        let origin = declared.origins.get(&(BlobKind::Secret, name.to_owned()));
        let mut content = origin.and_then(|(origin, at)| blobs::content(cx, BlobKind::Secret, name, origin, *at));
        if let Some(content) = &mut content {
            cx.fill_build_secret(content);
        }
        secrets.extend(content.map(|content| (id.unwrap_or_else(|| name.to_owned()), BuildSecret(content))));
    }
    secrets
}

/// Parses `build.ssh` into SSH agent sockets by id. An id without a path uses `SSH_AUTH_SOCK`.
fn ssh(cx: &mut Context<'_>, field: &Field<'_>) -> BTreeMap<String, PathBuf> {
    const SOCKET: &str = "SSH_AUTH_SOCK";
    const WINDOWS_AGENT: &str = r"\\.\pipe\openssh-ssh-agent";
    let mut agents = BTreeMap::new();
    for (id, value, at) in cx.pairs(field) {
        let named = value.filter(|value| !value.is_empty()).or_else(|| cx.variable(at, SOCKET));
        let Some(written) = named.or_else(|| cfg!(windows).then(|| WINDOWS_AGENT.to_owned())) else {
            let text = format!(
                "`{}`: there is no SSH agent, because {SOCKET} is not set; build steps that need an SSH \
                     agent will fail",
                field.path
            );
            cx.notice(NoticeKind::BuildPrerequisite, at, text);
            continue;
        };
        match host_path(cx, at, &written) {
            Ok(path) => drop(agents.insert(id, path)),
            Err(why) => cx.problem(at, format!("`{}`: {why}", field.path), "specify the socket path of an SSH agent"),
        }
    }
    agents
}

fn tags(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    let mut tags = Vec::new();
    for (text, at) in cx.text_list(field).unwrap_or_default() {
        if proto_model::syntax::is_image(&text) {
            tags.push(text);
        } else {
            let message = format!("`{}`: `{}` is not a valid image name", field.path, shorten(&text));
            cx.problem(at, message, "write `NAME:TAG`");
        }
    }
    tags
}

/// Parses `cache_from` and `cache_to`. Unsupported types are skipped with a notice, as caches only affect speed.
fn cache(cx: &mut Context<'_>, keys: &mut Fields<'_>, build: &mut BuildSpec) {
    build.inline_cache =
        build.args.get("BUILDKIT_INLINE_CACHE").is_some_and(|value| matches!(value.as_str(), "1" | "true"));
    if let Some(field) = keys.take("cache_from") {
        for (text, at) in cx.text_list(&field).unwrap_or_default() {
            let entry = cache_entry(&text);
            if entry.kind == "registry" {
                build.cache_from.push(entry);
            } else {
                let text = format!("`{}`: a build cache of type `{}` is ignored", field.path, shorten(&entry.kind));
                cx.notice(NoticeKind::NoEffect, at, text);
            }
        }
    }
    if let Some(field) = keys.take("cache_to") {
        for (text, at) in cx.text_list(&field).unwrap_or_default() {
            if cache_entry(&text).kind == "inline" {
                build.inline_cache = true;
            } else {
                let text = format!(
                    "`{}`: only `type=inline` is exported; the build cache stays in the Docker Engine \
                     that builds the image",
                    field.path
                );
                cx.notice(NoticeKind::NoEffect, at, text);
            }
        }
    }
}

/// `type=registry,ref=NAME`, or `NAME` alone.
fn cache_entry(text: &str) -> CacheEntry {
    let pairs: Option<BTreeMap<String, String>> = text
        .split(',')
        .map(|part| part.trim().split_once('=').map(|(key, value)| (key.to_lowercase(), value.to_owned())))
        .collect();
    match pairs {
        Some(mut attributes) => CacheEntry { kind: attributes.remove("type").unwrap_or_default(), attributes },
        None => CacheEntry {
            kind: "registry".to_owned(),
            attributes: BTreeMap::from([("ref".to_owned(), text.to_owned())]),
        },
    }
}
