//! The logs of attempts on this node's disk: a file for each, in a directory for each project.
//!
//! A log holds whole lines of plain text. Of a long one it keeps the beginning and the end, where the error is.

use proto::id::ProjectName;
use proto::source::ATTEMPTS_KEPT;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};

const HEAD_MAX_BYTES: u64 = 1 << 20;
const TAIL_LINES: usize = 100;
/// A longer line is broken.
const LINE_MAX_BYTES: u64 = 2_000;
const PAGE_MAX_BYTES: u64 = 128 << 10;
/// This removes the logs of sources that build on another node now.
const KEPT_FOR: Duration = Duration::from_secs(30 * 86_400);

#[derive(Debug)]
pub(super) struct AttemptLog {
    file: File,
    bytes: u64,
    /// The last lines beyond `HEAD_MAX_BYTES`. They are written when the log is dropped.
    tail: VecDeque<String>,
}

fn path(logs: &Path, project: &ProjectName, attempt: u64) -> PathBuf {
    logs.join(project.as_str()).join(format!("{attempt:020}.log"))
}

impl AttemptLog {
    /// Appends, if the attempt has a log already.
    pub(super) fn open(logs: &Path, project: &ProjectName, attempt: u64) -> io::Result<AttemptLog> {
        std::fs::create_dir_all(logs.join(project.as_str()))?;
        let file = File::options().create(true).append(true).open(path(logs, project, attempt))?;
        remove_old(logs);
        Ok(AttemptLog { bytes: file.metadata()?.len(), file, tail: VecDeque::new() })
    }

    pub(super) async fn copy_from(&mut self, output: impl AsyncRead + Unpin) -> io::Result<()> {
        let (mut output, mut line) = (BufReader::new(output), Vec::new());
        while (&mut output).take(LINE_MAX_BYTES).read_until(b'\n', &mut line).await? > 0 {
            let text = String::from_utf8_lossy(&line).replace('\t', "    ").replace(char::is_control, "");
            // A full disk loses the log, and not the deployment.
            let _ = self.push(text + "\n");
            line.clear();
        }
        Ok(())
    }

    fn push(&mut self, line: String) -> io::Result<()> {
        if self.bytes < HEAD_MAX_BYTES {
            self.bytes += line.len() as u64;
            return self.file.write_all(line.as_bytes());
        }
        let is_first = self.tail.is_empty();
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_LINES - 1));
        self.tail.push_back(line);
        if is_first {
            writeln!(
                self.file,
                "[the log is too long; its last {TAIL_LINES} lines follow when the attempt has ended]"
            )?;
        }
        Ok(())
    }
}

impl Drop for AttemptLog {
    fn drop(&mut self) {
        let _ = self.file.write_all(String::from_iter(self.tail.drain(..)).as_bytes());
    }
}

/// The whole lines of one page. An attempt that has just begun has no file yet.
pub(super) fn read(logs: &Path, project: &ProjectName, attempt: u64, offset: u64) -> io::Result<String> {
    let mut file = match File::open(path(logs, project, attempt)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
        file => file?,
    };
    let mut page = Vec::new();
    file.seek(SeekFrom::Start(offset))?;
    file.take(PAGE_MAX_BYTES).read_to_end(&mut page)?;
    page.truncate(page.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1));
    Ok(String::from_utf8_lossy(&page).into_owned())
}

fn remove_old(logs: &Path) {
    let is_trusted = crate::clock::is_wall_trusted();
    let paths =
        |dir: &Path| Vec::from_iter(std::fs::read_dir(dir).into_iter().flatten().flatten().map(|one| one.path()));
    let is_old = |file: &Path| {
        file.metadata().and_then(|found| found.modified()).is_ok_and(|at| at.elapsed().is_ok_and(|age| age > KEPT_FOR))
            && is_trusted
    };
    for project in paths(logs) {
        let mut files = paths(&project);
        files.sort();
        for (_, file) in files.iter().rev().enumerate().filter(|(newer, file)| *newer >= ATTEMPTS_KEPT || is_old(file))
        {
            let _ = std::fs::remove_file(file);
        }
        // Only if it is empty.
        let _ = std::fs::remove_dir(project);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_log_keeps_its_beginning_and_its_end_and_a_project_its_newest_logs() {
        let (dir, shop) = (tempfile::tempdir().unwrap(), "shop".parse().unwrap());
        let flood = format!("first\u{1b}[2J\n{}\nthe error", "é".repeat(HEAD_MAX_BYTES as usize));
        AttemptLog::open(dir.path(), &shop, 1).unwrap().copy_from(flood.as_bytes()).await.unwrap();
        let mut whole = String::new();
        while let page = read(dir.path(), &shop, 1, whole.len() as u64).unwrap()
            && !page.is_empty()
        {
            whole += &page;
        }
        assert!(whole.starts_with("first[2J\n") && whole.contains("too long") && whole.ends_with("\nthe error\n"));
        assert!(whole.len() as u64 <= HEAD_MAX_BYTES + (TAIL_LINES as u64 + 2) * (LINE_MAX_BYTES + 1));

        (2..=ATTEMPTS_KEPT as u64 + 1).for_each(|attempt| drop(AttemptLog::open(dir.path(), &shop, attempt).unwrap()));
        assert_eq!([1, 2].map(|attempt| path(dir.path(), &shop, attempt).exists()), [false, true]);
    }
}
