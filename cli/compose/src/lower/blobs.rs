//! Configs and secrets: declared at the top, mounted as files by services (Compose Specification, sections 08 and 09).
//!
//! Never puts a content into a message. Called by `lower` and `service`.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::id::BlobDigest;
use proto_model::limits::BLOB_MAX_BYTES;
use proto_model::spec::{BlobKind, FileMount, Mount};
use zeroize::Zeroizing;

use super::super::project::host_path;
use super::super::tree::{Mark, Value, shorten};
use super::super::{Blob, ReadError, kind_word};
use super::model::{ContentSource, Origins, Service};
use super::volumes::{check_target, comparable};
use super::{Declared, check_key, keys};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

pub fn declared(cx: &mut Context<'_>, section: Option<&Field<'_>>, kind: BlobKind) -> Origins {
    let mut origins = BTreeMap::new();
    let Some(entries) = section.and_then(|field| cx.map(field)) else { return origins };
    for (name, field) in entries.all() {
        check_key(cx, kind_word(kind), name, field.at);
        if let Some(origin) = origin(cx, name, &field, kind) {
            origins.insert((kind, name.to_owned()), origin);
        }
    }
    origins
}

fn origin(cx: &mut Context<'_>, key: &str, field: &Field<'_>, kind: BlobKind) -> Option<(ContentSource, Mark)> {
    let (wanted, not_yet) = match kind {
        BlobKind::Config => ("`file`, `content`, `environment` or `external`", keys::CONFIG),
        BlobKind::Secret => ("`file`, `environment` or `external`", keys::SECRET),
    };
    if field.node.value == Value::Null {
        cx.problem(field.at, format!("`{}` has no content", field.path), &format!("set {wanted}"));
        return None;
    }
    let mut keys = cx.map(field)?;
    let name = keys.take("name");
    let (mut found, mut is_said) = (Vec::new(), false);
    if let Some(f) = keys.take("external")
        && let (true, old_name) = super::volume_specs::external(cx, &f)
    {
        is_said = true;
        let name = name.as_ref().and_then(|name| cx.filled_text(name)).map(str::to_owned).or(old_name);
        found.push((ContentSource::External(name.unwrap_or_else(|| key.to_owned())), f.at));
    }
    let unused = [
        (name.filter(|_| !is_said), "`name` is used only with `external: true`"),
        (keys.take("labels"), "Wherry does not store labels on configs or secrets"),
    ];
    for (f, why) in unused.into_iter().filter_map(|(f, why)| Some((f?, why))) {
        cx.no_effect(NoticeKind::NoEffect, &f, why);
    }
    is_said |= kind == BlobKind::Secret && keys.has("content");
    // A null value counts as an absent key.
    let is_null = |f: &Field<'_>| f.node.value == Value::Null;
    if let Some(f) = keys.take("file") {
        is_said |= !is_null(&f);
        found.extend(cx.filled_text(&f).map(|text| (ContentSource::File(text.to_owned()), f.node.at)));
    }
    if let Some(f) = keys.take("environment") {
        is_said |= !is_null(&f);
        found.extend(cx.filled_text(&f).map(|text| (ContentSource::Variable(text.to_owned()), f.node.at)));
    }
    if kind == BlobKind::Config
        && let Some(f) = keys.take("content")
    {
        is_said |= !is_null(&f);
        found.extend(cx.text(&f).map(|text| (ContentSource::Content(Zeroizing::new(text.to_owned())), f.node.at)));
    }
    keys.finish(cx, not_yet);
    if found.len() > 1 || !is_said {
        cx.problem(field.at, format!("`{}` needs exactly one of {wanted}", field.path), "");
    }
    found.pop()
}

/// A service's config and secret mounts, configs first. Rejects a target that another file or a volume uses.
pub fn files(
    cx: &mut Context<'_>,
    service: &mut Fields<'_>,
    declared: &Declared<'_>,
    mounts: &[(Mount, Mark)],
    user: Option<&str>,
) -> Vec<FileMount> {
    let owner = numeric_owner(user);
    let mut taken: BTreeMap<String, Mark> = mounts.iter().map(|(m, at)| (comparable(&m.target), *at)).collect();
    let mut files = Vec::new();
    for (key, kind) in [("configs", BlobKind::Config), ("secrets", BlobKind::Secret)] {
        let Some(field) = service.take(key) else { continue };
        for item in cx.list(&field).unwrap_or_default() {
            let Some(file) = file(cx, &item, kind, declared, owner) else { continue };
            if let Some(first) = taken.insert(comparable(&file.target), item.at) {
                let (target, place) = (shorten(&file.target), cx.elsewhere(first, item.at));
                let message = format!("`{target}` is mounted twice: {place} and on line {}", item.at.line);
                cx.problem(item.at, message, "remove one of the mounts, or change its `target`");
            }
            files.push(file);
        }
    }
    files
}

/// Configs and secrets are world-readable by default (Compose Specification, 05): the image's user is unknown here.
const DEFAULT_MODE: u32 = 0o444;

/// Default owner of a config or secret: the service's `user` if it is numeric, otherwise root, as in Compose.
fn numeric_owner(user: Option<&str>) -> (u32, u32) {
    let (uid, gid) = user.map_or(("", None), |u| u.split_once(':').map_or((u, None), |(u, g)| (u, Some(g))));
    match (uid.parse(), gid.map(str::parse)) {
        (Ok(uid), Some(Ok(gid))) => (uid, gid),
        (Ok(uid), _) => (uid, 0),
        (Err(_), _) => (0, 0),
    }
}

fn file(
    cx: &mut Context<'_>,
    item: &Field<'_>,
    kind: BlobKind,
    declared: &Declared<'_>,
    owner: (u32, u32),
) -> Option<FileMount> {
    let directory = match kind {
        BlobKind::Config => "/",
        BlobKind::Secret => "/run/secrets/",
    };
    let named = |name: &str, target: Option<&str>| FileMount {
        kind,
        name: name.to_owned(),
        digest: BlobDigest(String::new()),
        target: match target {
            Some(target) if target.starts_with('/') => target.to_owned(),
            other => format!("{directory}{}", other.unwrap_or(name)),
        },
        uid: owner.0,
        gid: owner.1,
        mode: DEFAULT_MODE,
    };
    if let Value::Scalar(_) = item.node.value {
        let name = cx.filled_text(item)?;
        return is_declared(cx, item, name, kind, declared).then(|| named(name, None));
    }
    let mut keys = cx.map_or(item, "a name or a map")?;
    let (source, target) = (keys.take("source"), keys.take("target"));
    let uid = keys.take("uid").and_then(|f| id(cx, &f)).unwrap_or(owner.0);
    let gid = keys.take("gid").and_then(|f| id(cx, &f)).unwrap_or(owner.1);
    let mode = keys.take("mode").and_then(|f| cx.permission_bits(&f)).unwrap_or(DEFAULT_MODE);
    keys.finish(cx, &[]);
    let Some(source) = source else {
        cx.problem(
            item.at,
            format!("`{}` has no `source`", item.path),
            &format!("set `source` to a {} that the Compose file defines", kind_word(kind)),
        );
        return None;
    };
    let name = cx.filled_text(&source)?;
    let is_known = is_declared(cx, &source, name, kind, declared);
    let file = match &target {
        None => named(name, None),
        Some(field) => {
            let file = named(name, Some(cx.filled_text(field)?));
            check_target(cx, field, &file.target);
            file
        }
    };
    is_known.then_some(FileMount { uid, gid, mode, ..file })
}

pub fn is_declared(
    cx: &mut Context<'_>,
    field: &Field<'_>,
    name: &str,
    kind: BlobKind,
    declared: &Declared<'_>,
) -> bool {
    let known = declared.blobs.get(&kind);
    let is_known = known.is_some_and(|names| names.contains(name));
    if !is_known {
        let word = kind_word(kind);
        let declare = format!("declare the {word} under the top-level `{word}s:`");
        cx.undefined(field.node.at, word, name, &declare, known.into_iter().flatten().copied());
    }
    is_known
}

fn id(cx: &mut Context<'_>, field: &Field<'_>) -> Option<u32> {
    u32::try_from(cx.whole(field, 0, i64::from(u32::MAX))?).ok()
}

/// Reads the configs and secrets that services use. Unused ones are not read.
pub fn contents(cx: &mut Context<'_>, services: &[Service], origins: &Origins) -> Vec<Blob> {
    let used: BTreeSet<(BlobKind, String)> = services
        .iter()
        .flat_map(|service| service.spec.blobs().map(|(kind, name, _)| (kind, name.to_owned())))
        .collect();
    let mut blobs = Vec::new();
    for (kind, name) in used {
        let Some((origin, at)) = origins.get(&(kind, name.clone())) else { continue };
        if let ContentSource::External(stored) = origin {
            cx.external.insert((kind, name), stored.clone());
            continue;
        }
        let Some(content) = content(cx, kind, &name, origin, *at) else { continue };
        if content.len() > BLOB_MAX_BYTES {
            too_large(cx, kind, &name, *at, Some(content.len()));
        }
        blobs.push(Blob { kind, name, content });
    }
    blobs
}

fn too_large(cx: &mut Context<'_>, kind: BlobKind, name: &str, at: Mark, size: Option<usize>) {
    let excess = match size {
        Some(size) => format!("has {size} bytes, but at most {BLOB_MAX_BYTES} are allowed"),
        None => format!("is larger than the limit of {BLOB_MAX_BYTES} bytes"),
    };
    let message = format!("the {} `{name}` {excess}", kind_word(kind));
    cx.problem(at, message, "put large files into the image or on a volume");
}

/// A warning about content that often breaks programs: an empty file, CRLF, a BOM, a newline after a password.
fn surprise(kind: BlobKind, bytes: &[u8]) -> Option<String> {
    if bytes.is_empty() {
        return Some("is empty".into());
    }
    let has_windows_ends = !bytes.contains(&0) && bytes.windows(2).any(|pair| pair == b"\r\n");
    if has_windows_ends && bytes.starts_with(b"#!") {
        return Some(
            "is a script with Windows line endings (CRLF), so it will not run; save it with Unix line \
             endings (LF)"
                .into(),
        );
    }
    let mut found = Vec::new();
    match bytes {
        [0xef, 0xbb, 0xbf, ..] => found.push("begins with a byte-order mark"),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => found.push("is UTF-16 text"),
        _ => {}
    }
    let word = bytes.trim_ascii_end();
    // A trailing newline is suspect in a one-line secret (a password), but normal in a multi-line key file.
    let is_word = kind == BlobKind::Secret && !word.contains(&b'\n') && !word.contains(&0);
    match &bytes[word.len()..] {
        b"\n" if is_word => found.push("ends with a newline"),
        b"\r\n" if is_word => found.push("ends with a Windows line ending (CRLF)"),
        [_, ..] if is_word => found.push("ends with white space"),
        _ if has_windows_ends => found.push("has Windows line endings (CRLF)"),
        _ => {}
    }
    (!found.is_empty()).then(|| format!("{}, which programs will read as part of the content", found.join(" and ")))
}

pub fn content(
    cx: &mut Context<'_>,
    kind: BlobKind,
    name: &str,
    origin: &ContentSource,
    at: Mark,
) -> Option<Zeroizing<Vec<u8>>> {
    let word = kind_word(kind);
    match origin {
        ContentSource::Content(text) => Some(Zeroizing::new(text.as_bytes().to_vec())),
        ContentSource::External(_) => {
            let message = format!("the {word} `{name}` is external, and a build cannot read it from the cluster");
            cx.problem(at, message, "define the build secret with `file` or `environment`");
            None
        }
        ContentSource::Variable(variable) => {
            let value = cx.variable(at, variable).map(|v| Zeroizing::new(v.into_bytes()));
            if value.is_none() {
                let message = format!("the {word} `{name}`: the variable `{}` is not set", shorten(variable));
                let hint = cx.store().map(|stored| stored.hint_to_set(variable));
                cx.variables.unset.insert(variable.clone());
                cx.problem(at, message, hint.as_deref().unwrap_or(crate::interpolate::SET_LOCALLY));
            }
            value
        }
        ContentSource::File(written) => {
            let path = match host_path(cx, at, written) {
                Ok(path) => path,
                Err(why) => {
                    cx.problem(at, format!("the {word} `{name}`: {why}"), "");
                    return None;
                }
            };
            cx.note_mounted_env_file(at, &path);
            match cx.sources.read(&path, BLOB_MAX_BYTES) {
                Ok(bytes) => {
                    if let Some(what) = surprise(kind, &bytes) {
                        cx.notice(NoticeKind::SurprisingContent, at, format!("the {word} `{name}` {what}"));
                    }
                    Some(Zeroizing::new(bytes))
                }
                Err(ReadError::TooLarge { .. }) => {
                    too_large(cx, kind, name, at, None);
                    None
                }
                Err(e) => {
                    cx.problem(at, format!("the {word} `{name}`: `{}` cannot be read: {e}", shorten(written)), "");
                    None
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_programs_stumble_over() {
        let (config, secret) = (BlobKind::Config, BlobKind::Secret);
        for (kind, bytes, want) in [
            (secret, &b"word"[..], ""),
            (secret, b"word\n", "ends with a newline"),
            (secret, b"word\r\n", "ends with a Windows line ending"),
            (secret, b"word \n", "ends with white space"),
            (secret, b"", "is empty"),
            (secret, b"\xef\xbb\xbfword\n", "begins with a byte-order mark and ends with a newline"),
            (secret, b"-----BEGIN\nx\n-----END\n", ""),
            (secret, b"a\0b\r\n", ""),
            (config, b"a = 1\n", ""),
            (config, b"a = 1\r\nb\r\n", "has Windows line endings"),
            (config, b"\xff\xfea\0", "is UTF-16 text"),
            (config, b"#!/bin/sh\r\nls\r\n", "is a script with Windows line endings"),
        ] {
            let said = surprise(kind, bytes).unwrap_or_default();
            assert!(said.starts_with(want) && said.is_empty() == want.is_empty(), "{bytes:?}: {said}");
        }
    }
}
