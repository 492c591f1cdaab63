//! A volume as a tar archive, by the host's GNU tar: owners, modes, hard links, holes and attributes are kept.
//!
//! An archive is unpacked beside the volume and synced, and then the two directories are exchanged in one step.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use futures_util::TryStreamExt;
use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1;
use rustix::fs::{CWD, RenameFlags, renameat_with, syncfs};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStdin, Command};
use tokio::task::spawn_blocking;
use tokio_util::io::ReaderStream;

use super::{Inputs, Outputs, StreamError, problem};
use crate::runtime::ContainerRuntime;

/// An archive ends with so many zeros. tar does not miss them if it is cut between two files.
const END_BYTES: usize = 1024;
const MESSAGE_MAX_BYTES: u64 = 1024;

/// A directory beside a volume's, removed when this is dropped.
struct SpareDir(PathBuf);

impl Drop for SpareDir {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.0);
        spawn_blocking(move || std::fs::remove_dir_all(path));
    }
}

pub(super) async fn copy(
    runtime: &dyn ContainerRuntime,
    copy: &v1::CopyVolumeAction,
    inputs: &mut Inputs,
    outputs: &Outputs,
) -> Result<(), StreamError> {
    let access = runtime.access().ok_or_else(|| problem("this node's volumes are simulated"))?;
    let name = &copy.docker_name;
    let dir = access.volume_dir(name, copy.write.then_some(&copy.labels)).await?;
    if !copy.to_node.is_empty() && std::fs::read_dir(&dir)?.next().is_some() {
        return Err(problem(format!(
            "the target has data in `{name}` already; remove that copy first: `ctl volume remove`, or `docker volume rm` there"
        )));
    }
    outputs.send(Output::Ready(v1::StreamReady::default())).await?;
    let unpacked =
        if copy.write { Some(unpack(&dir, inputs).await?) } else { pack(&dir, outputs).await.map(|()| None)? };
    // Fails if a container has started with the volume meanwhile.
    access.volume_dir(name, None).await?;
    if let Some(spare) = unpacked {
        renameat_with(CWD, &spare.0, CWD, &dir, RenameFlags::EXCHANGE).map_err(io::Error::from)?;
        sync(dir).await?;
    }
    Ok(())
}

async fn pack(dir: &Path, outputs: &Outputs) -> Result<(), StreamError> {
    let mut tar = tar(dir, &["--create", "--sparse", "."])?;
    let mut archive = ReaderStream::with_capacity(tar.stdout.take().ok_or(StreamError::Closed)?, CHUNK_BYTES);
    let send = async {
        while let Some(data) = archive.try_next().await? {
            outputs.send(Output::Data(data)).await?;
        }
        Ok(())
    };
    tokio::try_join!(send, finish(tar)).map(drop)
}

async fn unpack(dir: &Path, inputs: &mut Inputs) -> Result<SpareDir, StreamError> {
    let spare = SpareDir(dir.with_extension(format!("wherry-{}", proto::peer::now_ms())));
    std::fs::create_dir(&spare.0)?;
    let mut tar = tar(&spare.0, &["--extract", "--same-owner", "--same-permissions"])?;
    let stdin = tar.stdin.take().ok_or(StreamError::Closed)?;
    let unchanged = |why: &str| problem(format!("{why}; the volume is unchanged"));
    match tokio::try_join!(feed(inputs, stdin), finish(tar)) {
        Ok((END_BYTES.., ())) => {}
        Ok(_) => return Err(unchanged("the archive is incomplete, or is not an uncompressed tar archive")),
        Err(StreamError::Problem(why)) => return Err(unchanged(&why)),
        Err(error) => return Err(error),
    }
    sync(spare.0.clone()).await?;
    Ok(spare)
}

/// Returns the number of zeros at the end of the input.
async fn feed(inputs: &mut Inputs, mut stdin: ChildStdin) -> Result<usize, StreamError> {
    let mut zeros = 0;
    while let Input::Data(data) = inputs.next().await? {
        let last = data.iter().rev().take_while(|byte| **byte == 0).count();
        zeros = if last == data.len() { zeros + last } else { last };
        // If tar has ended, its exit code tells why.
        let _ = stdin.write_all(&data).await;
    }
    Ok(zeros)
}

fn tar(dir: &Path, words: &[&str]) -> Result<Child, StreamError> {
    let mut tar = Command::new("tar");
    tar.args(["--file=-", "--numeric-owner", "--xattrs", "--xattrs-include=*"]).args(words).current_dir(dir);
    tar.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    tar.spawn().map_err(|error| problem(format!("cannot run GNU tar in {}: {error}", dir.display())))
}

async fn finish(mut tar: Child) -> Result<(), StreamError> {
    let (mut stderr, mut message) = (tar.stderr.take().ok_or(StreamError::Closed)?, Vec::new());
    (&mut stderr).take(MESSAGE_MAX_BYTES).read_to_end(&mut message).await?;
    tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await?;
    let status = tar.wait().await?;
    let message = String::from_utf8_lossy(&message).trim().replace('\n', "; ");
    if status.success() { Ok(()) } else { Err(problem(format!("{message} ({status})"))) }
}

async fn sync(dir: PathBuf) -> io::Result<()> {
    spawn_blocking(move || Ok(syncfs(std::fs::File::open(dir)?)?)).await?
}
