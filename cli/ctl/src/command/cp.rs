//! `ctl cp`: files between this machine and one container, with the path rules of `docker cp`.

use std::io::{self, BufWriter, IsTerminal, Read, Write};
use std::path::{Component, Path, PathBuf, is_separator};

use prost::bytes::{Buf, Bytes};
use proto::streams::{Action, CHUNK_BYTES, Input, Output};
use proto::v1;
use shipping::platform::with_slashes;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::exec::find;
use crate::archive::{self, Staging};
use crate::args::CpArgs;
use crate::client::streams::{TaskOutput, TaskStream};
use crate::exit::{Exit, Failure};
use crate::session::Session;
use crate::tty::{self, EndSignals};

/// In place of a local path: a tar archive on standard input or output.
const TAR: &str = "-";

pub async fn run(session: &mut Session, args: &CpArgs) -> Result<Exit, Failure> {
    match (remote(&args.source), remote(&args.destination)) {
        _ if args.source.is_empty() || args.destination.is_empty() => Err(Failure::usage("a path is empty")),
        (Some((name, path)), None) => download(session, args, name, path).await,
        (None, Some((name, path))) => upload(session, args, name, path).await,
        (Some(_), Some(_)) => Err(Failure::usage("both paths are in containers, but one must be on this machine")
            .hint("use a pipe: `ctl cp A:PATH - | ctl cp - B:DIRECTORY`")),
        (None, None) => Err(Failure::usage("neither path is in a container")
            .hint("write either the source or the destination as SERVICE:PATH")),
    }
}

fn remote(text: &str) -> Option<(&str, &str)> {
    // On Windows, `C:\data` is a local path, as it is for `docker cp`.
    let has_drive = matches!(Path::new(text).components().next(), Some(Component::Prefix(_)));
    text.split_once(':').filter(|_| !has_drive && !text.starts_with(|c| c == '.' || is_separator(c)))
}

/// The name that a source gets in a directory. Empty for `DIR/.`, which means what is in it.
fn base_name(source: &str) -> &str {
    let last = source.trim_end_matches(is_separator).rsplit(is_separator).next();
    last.filter(|name| !matches!(*name, "." | "..")).unwrap_or("")
}

async fn upload(session: &mut Session, args: &CpArgs, name: &str, path: &str) -> Result<Exit, Failure> {
    let source = (args.source != TAR).then(|| local_source(&session.dir, args)).transpose()?;
    let (client, name) = find(session, &args.scope, name).await?;
    let action = Action::CopyIn(v1::CopyInAction { path: path.to_owned() });
    let TaskStream { ready, input, mut output } = client.open_stream(&name, action).await?;
    let needs_directory = source.as_ref().is_none_or(|source| path.ends_with('/') && !source.is_dir());
    let root = PathBuf::from(match ready.root_name.as_str() {
        "" => base_name(&args.source),
        _ if needs_directory => {
            return Err(Failure::refused(format!("{} has no directory `{path}`; create it first", ready.task)));
        }
        name => name,
    });
    let is_into_directory = ready.root_name.is_empty() && source.is_some();
    let written = if is_into_directory { Path::new(path).join(&root) } else { PathBuf::from(path) };
    let (keep_owners, mut signals) = (args.archive, EndSignals::catch()?);
    let packing = spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(CHUNK_BYTES, StreamWriter(&input));
        let skipped = match source {
            Some(source) => archive::pack(&source, &root, keep_owners, out)?,
            None => io::copy(&mut io::stdin(), &mut out).and_then(|_| out.flush()).map(|()| Vec::new())?,
        };
        let _ = input.blocking_send(Input::Eof(true));
        Ok(skipped)
    });
    let packed = async {
        match packing.await.unwrap_or_else(|error| Err(io::Error::other(error))) {
            // The stream has ended, and its output says why.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(Vec::new()),
            packed => packed.map_err(|error| Failure::refused(format!("cannot read {error}"))),
        }
    };
    let copied = tokio::select! {
        copied = async { tokio::try_join!(packed, output.next()) } => copied,
        kind = signals.next() => Err(Failure::new(tty::killed_by(kind), "the copy was interrupted")),
    };
    let partial = format!("`{}` in {} may be partly written; copy it again", with_slashes(&written), ready.task);
    let (skipped, _) = copied.map_err(|failure| failure.hint(partial))?;
    session
        .terminal
        .notes(skipped.iter().map(|path| format!("skipped {}: it is a socket, pipe or device", path.display())));
    session.terminal.say(&format!("copied to {}:{path}", ready.task));
    Ok(Exit::Done)
}

fn local_source(dir: &Path, args: &CpArgs) -> Result<PathBuf, Failure> {
    let unreadable = |error| Failure::refused(format!("cannot read {}: {error}", args.source));
    let path = dir.join(&args.source);
    let path = if args.follow_link { path.canonicalize().map_err(unreadable)? } else { path };
    let kind = path.symlink_metadata().map_err(unreadable)?;
    match kind.is_file() || kind.is_dir() || kind.is_symlink() {
        true => Ok(path),
        false => Err(unreadable(io::Error::other("it is a socket, pipe or device"))),
    }
}

async fn download(session: &mut Session, args: &CpArgs, name: &str, path: &str) -> Result<Exit, Failure> {
    if args.destination == TAR && io::stdout().is_terminal() {
        return Err(Failure::usage("cannot write a tar archive to `-`, because standard output is a terminal")
            .hint("redirect the output to a file or a pipe"));
    }
    if args.destination != TAR && path.trim_matches(['/', '.']).is_empty() {
        return Err(Failure::usage("a container's root directory can be copied only as a tar archive")
            .hint("specify a path inside the container, or use `-` as the destination"));
    }
    let (client, name) = find(session, &args.scope, name).await?;
    let follow_link = args.follow_link || path.ends_with('/') || path.ends_with("/.");
    let stream =
        client.open_stream(&name, Action::CopyOut(v1::CopyOutAction { path: path.to_owned(), follow_link })).await?;
    if args.destination == TAR {
        return Ok(tty::write_output(stream.output).await.map_err(|f| f.hint("the archive is incomplete"))?.exit());
    }
    let mut target: PathBuf = session.dir.join(&args.destination).components().collect();
    // A link that the user names is followed, as by cp.
    target = target.canonicalize().unwrap_or(target);
    // A link that is left leads to something without a name, as /dev/stdout does to a pipe.
    if target.metadata().is_ok_and(|kind| target.is_symlink() || !(kind.is_file() || kind.is_dir())) {
        return Err(Failure::refused(format!("cannot write {}: it is a device, pipe or socket", args.destination))
            .hint("to print a file's content, use `ctl cp NAME:PATH - | tar -xO`"));
    }
    let lacks_directory = args.destination.ends_with(is_separator) && !target.is_dir();
    if target.is_dir() {
        target.push(base_name(path));
    }
    let unwritable = |error: io::Error| Failure::refused(format!("cannot write {}: {error}", args.destination));
    let (staging, keep_owners) = (Staging::near(&target).map_err(unwritable)?, args.archive);
    let (sender, chunks) = mpsc::channel(4);
    let unpacking = spawn_blocking(move || (staging.unpack(StreamReader(chunks, Bytes::new()), keep_owners), staging));
    let received = receive(stream.output, sender).await;
    let (root, _staging) = unpacking.await.map_err(|error| unwritable(error.into()))?;
    let root = received
        .and(root.map_err(unwritable))
        .map_err(|failure| failure.hint("nothing was changed on this machine"))?;
    if lacks_directory && !root.is_dir() {
        return Err(unwritable(io::Error::other("there is no such directory")));
    }
    archive::merge(&root, &target).map_err(|error| unwritable(error).hint("some files may already be copied"))?;
    session.terminal.say(&format!("copied from {}:{path}", stream.ready.task));
    Ok(Exit::Done)
}

/// Also succeeds if the receiver gives up, which then has the error.
async fn receive(mut output: TaskOutput, chunks: mpsc::Sender<Bytes>) -> Result<(), Failure> {
    let mut signals = EndSignals::catch()?;
    loop {
        let next = tokio::select! {
            next = output.next() => next?,
            kind = signals.next() => return Err(Failure::new(tty::killed_by(kind), "the copy was interrupted")),
        };
        let Output::Data(data) = next else { return Ok(()) };
        if chunks.send(data).await.is_err() {
            return Ok(());
        }
    }
}

struct StreamWriter<'a>(&'a mpsc::Sender<Input>);

impl Write for StreamWriter<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let data = &data[..data.len().min(CHUNK_BYTES)];
        self.0.blocking_send(Input::Data(Bytes::copy_from_slice(data))).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The chunks to come, and what is left of the last one.
struct StreamReader(mpsc::Receiver<Bytes>, Bytes);

impl Read for StreamReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.1.is_empty() {
            let Some(next) = self.0.blocking_recv() else { return Ok(0) };
            self.1 = next;
        }
        (&mut self.1).reader().read(buffer)
    }
}
