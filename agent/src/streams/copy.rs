//! `cp`: tar archives into and out of a container. Docker confines paths and links to the container.

use futures_util::{StreamExt, TryStreamExt};
use proto::command;
use proto::spec::MountSource;
use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{Inputs, Outputs, StreamError, StreamTarget, problem};
use crate::runtime::access::PathKind;

/// Docker locks a container during a copy, so one that makes no progress is given up.
const STALLED_AFTER: Duration = Duration::from_secs(60);

pub(super) async fn read(
    target: &StreamTarget<'_>,
    copy: &v1::CopyOutAction,
    outputs: &Outputs,
) -> Result<(), StreamError> {
    let (path, kind) = resolve(target, &copy.path, copy.follow_link).await?;
    if kind == PathKind::Missing {
        return Err(problem(format!("{} has no file or directory `{path}`", target.name)));
    }
    let mut tar = target.access.read_archive(&target.container, &path).await?;
    outputs.send(Output::Ready(target.ready())).await?;
    while let Some(mut data) = unless_stalled(tar.try_next()).await?? {
        while !data.is_empty() {
            unless_stalled(outputs.send(Output::Data(data.split_to(data.len().min(CHUNK_BYTES))))).await??;
        }
    }
    Ok(())
}

pub(super) async fn write(
    target: &StreamTarget<'_>,
    path: &str,
    inputs: &mut Inputs,
    outputs: &Outputs,
) -> Result<(), StreamError> {
    let (directory, root_name) = destination(target, path).await?;
    outputs.send(Output::Ready(v1::StreamReady { root_name, ..target.ready() })).await?;
    let (sender, tar) = mpsc::channel(2);
    let mut sender = Some(sender);
    let receive = async {
        loop {
            match (unless_stalled(inputs.next()).await??, &sender) {
                (Input::Data(data), Some(sender)) => drop(unless_stalled(sender.send(Ok(data))).await?),
                (Input::Eof(_), _) => sender = None,
                _ => {
                    return Err(problem(
                        "protocol error: the client sent the node an unexpected message during the file copy; \
                         check that ctl and the cluster run the same version",
                    ));
                }
            }
        }
    };
    tokio::select! {
        failed = receive => failed,
        written = target.access.write_archive(&target.container, &directory, ReceiverStream::new(tar).boxed()) => Ok(written?),
    }
}

/// The directory to unpack in, and the name of what is made there unless `path` is that directory.
async fn destination(target: &StreamTarget<'_>, path: &str) -> Result<(String, String), StreamError> {
    let (path, kind) = resolve(target, path, true).await?;
    if kind == PathKind::Directory {
        return Ok((path, String::new()));
    }
    let (parent, name) = path.rsplit_once('/').unwrap_or_default();
    match resolve(target, parent, true).await? {
        (parent, PathKind::Directory) => Ok((parent, name.to_owned())),
        _ => Err(problem(format!("{} has no directory `{parent}`; create it first", target.name))),
    }
}

async fn resolve(target: &StreamTarget<'_>, path: &str, follow: bool) -> Result<(String, PathKind), StreamError> {
    let mut path = absolute(path);
    let mut kind = target.access.path_kind(&target.container, &path).await?;
    // Docker answers the same for a missing path and a missing container.
    if kind == PathKind::Missing && target.access.path_kind(&target.container, "/").await? == PathKind::Missing {
        return Err(problem(format!(
            "{} has no container now; see `{}`",
            target.name,
            command!("ctl why {}", target.name)
        )));
    }
    if let (PathKind::Link(to), true) = (&kind, follow) {
        path = to.clone();
        kind = target.access.path_kind(&target.container, &path).await?;
    }
    refuse_tmpfs(target, Path::new(&path))?;
    Ok((path, kind))
}

/// Docker copies to and from what lies beneath such a mount, and reports success.
fn refuse_tmpfs(target: &StreamTarget<'_>, path: &Path) -> Result<(), StreamError> {
    let spec = &target.assignment.container;
    let hidden = spec.tmpfs.keys().map(String::as_str).chain(["/dev", "/proc", "/sys"]).map(|at| (at, true));
    let mounts = spec.mounts.iter().map(|m| (m.target.as_str(), matches!(m.source, MountSource::Tmpfs { .. })));
    match hidden.chain(mounts).filter(|(at, _)| path.starts_with(at)).max_by_key(|(at, _)| at.len()) {
        Some((at, true)) => Err(problem(format!(
            "`{at}` is an in-memory file system, which Docker cannot copy to or from; pipe the files through `{}`",
            command!("ctl exec {} tar", target.name)
        ))),
        _ => Ok(()),
    }
}

/// As in `docker cp`, a relative path begins at the root.
fn absolute(path: &str) -> String {
    let mut clean = PathBuf::from("/");
    for part in Path::new(path).components() {
        match part {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => _ = clean.pop(),
            _ => {}
        }
    }
    clean.to_string_lossy().into_owned()
}

async fn unless_stalled<T>(step: impl Future<Output = T>) -> Result<T, StreamError> {
    let stalled = |_| {
        problem(format!("the copy made no progress for {} s and was cancelled; try again", STALLED_AFTER.as_secs()))
    };
    tokio::time::timeout(STALLED_AFTER, step).await.map_err(stalled)
}
