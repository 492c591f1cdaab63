//! `ctl server backup`: saves the cluster's state. Each file's path goes to stdout.
//!
//! A file is there whole or not at all. Older ones are deleted only after the new one is synced and `--exec` succeeded.

use std::path::{Path, is_separator};
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use crate::args::ServerBackupArgs;
use crate::exit::{Exit, Failure, cannot};
use crate::platform::files;
use crate::private_file;
use crate::session::Session;

const EXTENSION: &str = ".backup";
/// On a schedule, the longest pause after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// An upload that hangs must not end the schedule.
const EXEC_WITHIN: Duration = Duration::from_secs(3_600);

pub async fn run(session: &mut Session, args: &ServerBackupArgs) -> Result<Exit, Failure> {
    let to = session.dir.join(&args.to);
    if args.every.is_some_and(|every| every < Duration::from_secs(1)) {
        return Err(Failure::usage("--every must be 1s or more"));
    }
    if args.to.to_string_lossy().ends_with(is_separator) {
        files::private_directory().recursive(true).create(&to).map_err(cannot("make", &to))?;
    }
    if args.to.as_os_str() == "-" || fs::symlink_metadata(&to).is_ok_and(|found| !found.is_file()) && !to.is_dir() {
        return Err(Failure::usage(format!(
            "cannot write the backup to `{}`, which is not a regular file or a directory",
            args.to.display()
        ))
        .hint("to pass the backup to another program, use --exec"));
    }
    if args.keep.is_some() && !to.is_dir() {
        return Err(Failure::usage("--keep needs a directory").hint("end the path with `/` to create a directory"));
    }
    // The first one must work, so that a wrong command line is not retried for ever.
    once(session, args, &to).await?;
    let Some(every) = args.every else { return Ok(Exit::Done) };
    loop {
        tokio::time::sleep(every).await;
        while let Err(failure) = once(session, args, &to).await {
            crate::report(&mut session.terminal, &failure);
            tokio::time::sleep(every.min(RETRY_AFTER)).await;
        }
    }
}

async fn once(session: &mut Session, args: &ServerBackupArgs, to: &Path) -> Result<(), Failure> {
    let (summary, content) = session.client().await?.backup().await?;
    let prefix = format!("wherry-{}-", summary.cluster);
    let name = format!("{prefix}{}{EXTENSION}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ"));
    let file = if to.is_dir() { to.join(&name) } else { to.to_owned() };
    private_file::write(&file, &content).map_err(cannot("write", &file))?;
    session.terminal.line(&file.display().to_string())?;
    session.terminal.notes(files::privacy_warning(&file));
    let (revision, key) = (summary.revision, summary.sealing_key);
    session.terminal.say(&format!(
        "saved the cluster's state (revision {revision}). To restore this backup, you also need the file \
         seal.key from any server (sealing key {key}). Keep a copy of that file outside the cluster"
    ));
    if let Some(command) = &args.exec {
        exec(command, &file).await.map_err(|e| Failure::refused(format!("the --exec command failed: {e}")))?;
    }
    args.keep.map_or(Ok(()), |keep| prune(to, &prefix, &name, keep)).map_err(cannot("delete old backups in", to))
}

async fn exec(command: &str, file: &Path) -> io::Result<()> {
    let mut shell = tokio::process::Command::new("sh");
    shell.args(["-c", command, "sh"]).arg(file).stdin(Stdio::null()).stdout(io::stderr()).kill_on_drop(true);
    let status = tokio::time::timeout(EXEC_WITHIN, shell.status()).await?.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound if cfg!(windows) => {
            io::Error::other("--exec needs `sh`; run ctl from Git Bash, which includes `sh`")
        }
        _ => error,
    })?;
    if status.success() { Ok(()) } else { Err(io::Error::other(status.to_string())) }
}

/// Never deletes `newest`, even if the clock was set back.
fn prune(dir: &Path, prefix: &str, newest: &str, keep: u32) -> io::Result<()> {
    let names = fs::read_dir(dir)?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let mut older: Vec<_> =
        names.filter(|name| name.starts_with(prefix) && name.ends_with(EXTENSION) && name != newest).collect();
    older.sort();
    older.iter().rev().skip(keep as usize - 1).try_for_each(|name| fs::remove_file(dir.join(name)))
}
