//! A volume as a tar archive, by the host's GNU tar: owners, modes, hard links, holes and attributes are kept.
//!
//! # Guarantees
//! An archive is unpacked into a volume of its own, verified and synced. Only then is the target created, if it is
//! missing, and exchanged with that in one step. What the target had stays in a new volume, `NAME.previous-TIME`.
//! An interrupted copy leaves the target as it was, and its own volume is removed now or at the agent's next start.

use bytes::Bytes;
use futures_util::TryStreamExt;
use proto::compat::causes::VOLUME_UNCHANGED;
use proto::id::NodeId;
use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1;
use sha2::{Digest, Sha256};
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_util::io::ReaderStream;

use super::{Inputs, Outputs, StreamError, problem, volume_archive};
use crate::copies::swap::{Incoming, previous_name, put_in_place, sync};
use crate::runtime::{ContainerRuntime, RuntimeError};

const MESSAGE_MAX_CHARS: usize = 1024;

pub(super) async fn copy(
    runtime: &Arc<dyn ContainerRuntime>,
    node: NodeId,
    copy: &v1::CopyVolumeAction,
    inputs: &mut Inputs,
    outputs: &Outputs,
) -> Result<(), StreamError> {
    let access = runtime.access().ok_or_else(|| problem("this node's volumes are simulated"))?;
    let name = &copy.docker_name;
    let present = access.volume_dir(name, None).await;
    if !copy.write {
        let dir = present?;
        outputs.send(Output::Ready(v1::StreamReady::default())).await?;
        // The second look fails if a container has started with the volume meanwhile.
        let hash = pack(&dir, outputs).await?;
        access.volume_dir(name, None).await?;
        return outputs.send(Output::Data(volume_archive::end_mark(hash).into())).await;
    }
    if !matches!(present, Err(RuntimeError::NotFound { .. })) {
        present?;
    }
    let incoming = Incoming::create(runtime, node, name).await?;
    outputs.send(Output::Ready(v1::StreamReady::default())).await?;
    unpack(&incoming.dir, inputs).await?;
    let previous = previous_name(name);
    match put_in_place(runtime, &incoming.dir, name, &copy.labels, &previous).await? {
        true => outputs.send(Output::Data(previous.into())).await,
        false => Ok(()),
    }
}

/// Sends a directory that nothing writes to.
pub(super) async fn read_copy(dir: &Path, outputs: &Outputs) -> Result<(), StreamError> {
    outputs.send(Output::Ready(v1::StreamReady::default())).await?;
    let hash = pack(dir, outputs).await?;
    outputs.send(Output::Data(volume_archive::end_mark(hash).into())).await
}

/// Sends all but the end mark, and returns the hash for it.
async fn pack(dir: &Path, outputs: &Outputs) -> Result<Sha256, StreamError> {
    let mut tar = tar(dir, &["--create", "--sparse", "."])?;
    let start = io::Cursor::new(volume_archive::start_mark());
    let mut archive = ReaderStream::with_capacity(
        AsyncReadExt::chain(start, tar.stdout.take().ok_or(StreamError::Closed)?),
        CHUNK_BYTES,
    );
    let send = async {
        let mut hash = Sha256::new();
        while let Some(data) = archive.try_next().await? {
            hash.update(&data);
            outputs.send(Output::Data(data)).await?;
        }
        Ok(hash)
    };
    tokio::try_join!(send, finish(tar)).map(|(hash, ())| hash)
}

async fn unpack(dir: &Path, inputs: &mut Inputs) -> Result<(), StreamError> {
    let mut tar = tar(dir, &["--extract", "--same-owner", "--same-permissions"])?;
    let stdin = tar.stdin.take().ok_or(StreamError::Closed)?;
    let (chunks, reader) = shipping::chunks::reader();
    let verdict = spawn_blocking(|| volume_archive::verify(reader));
    let verified = async { verdict.await.map_err(io::Error::from)?.map_err(problem) };
    match tokio::try_join!(feed(inputs, stdin, chunks), verified, finish(tar)) {
        Err(StreamError::Problem(why)) => Err(problem(format!("{why}{VOLUME_UNCHANGED}"))),
        other => Ok(other.map(|_| sync(dir.to_owned()))?.await?),
    }
}

async fn feed(inputs: &mut Inputs, mut stdin: ChildStdin, chunks: mpsc::Sender<Bytes>) -> Result<(), StreamError> {
    while let Input::Data(data) = inputs.next().await? {
        // If either has ended, its result tells why.
        let _ = stdin.write_all(&data).await;
        let _ = chunks.send(data).await;
    }
    Ok(())
}

fn tar(dir: &Path, words: &[&str]) -> Result<Child, StreamError> {
    // tar applies the umask to directories that the archive only implies, and the agent's own is 077.
    let mut tar = Command::new("sh");
    tar.args(["-c", r#"umask 022 && exec tar "$@""#, "tar"]).env("LC_ALL", "C");
    tar.args(["--file=-", "--numeric-owner", "--xattrs", "--xattrs-include=*"]).args(words).current_dir(dir);
    tar.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    tar.spawn().map_err(|error| problem(format!("cannot run GNU tar in {}: {error}", dir.display())))
}

async fn finish(mut tar: Child) -> Result<(), StreamError> {
    let mut lines = BufReader::new(tar.stderr.take().ok_or(StreamError::Closed)?).split(b'\n');
    let (mut said, mut lost) = (String::new(), None);
    while let Some(line) = lines.next_segment().await? {
        let line: String = String::from_utf8_lossy(&line).chars().take(MESSAGE_MAX_CHARS).collect();
        if said.len() < MESSAGE_MAX_CHARS {
            said += &format!("{}{line}", if said.is_empty() { "" } else { "; " });
        }
        // For tar this is only a warning. A program without its file capabilities fails much later.
        if line.contains("Cannot set 'security.capability'") {
            lost.get_or_insert(line);
        }
    }
    match (tar.wait().await?, lost) {
        (_, Some(line)) => Err(problem(format!(
            "{line}. Add CAP_SETFCAP to `CapabilityBoundingSet` in the node's wherry-agent.service, restart the \
             agent, and try again"
        ))),
        (status, None) if status.success() => Ok(()),
        (status, None) => Err(problem(format!("{said} ({status})"))),
    }
}
