//! Measures passes with both ends in one process. Run it as root, with 5 GiB free in `TMPDIR` on ext4:
//! `cargo run --release -p agent-mirror --example pass`.

use std::fs::{self, File};
use std::io::{Error, Result, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use std::{env, thread};

use agent_mirror::{Mode, Report, Source, Writers, receive, send};

const FILES: usize = 100_000;
const TOUCHED_PAGES: u64 = 2000;

/// Writes pages all over the file just before it is paused.
struct Database(Option<File>);

impl Writers for Database {
    fn pause(&mut self) -> Result<Option<Instant>> {
        if let Some(file) = &self.0 {
            let (step, text) = (file.metadata()?.len() / TOUCHED_PAGES, format!("{:?}", Instant::now()));
            (0..TOUCHED_PAGES).try_for_each(|page| file.write_all_at(text.as_bytes(), page * step))?;
        }
        Ok(Some(Instant::now()))
    }

    fn resume(&mut self) -> Result<bool> {
        Ok(true)
    }
}

fn main() -> Result<()> {
    let Some(case) = env::args().nth(1) else {
        // Each case has its own process, and so its own peak memory.
        for case in ["files", "256", "1024"] {
            if !Command::new(env::current_exe()?).arg(case).status()?.success() {
                return Err(Error::other(format!("the case {case} failed")));
            }
        }
        return Ok(());
    };
    let dir = tempfile::tempdir()?;
    fs::create_dir(dir.path().join("volume"))?;
    match case.parse() {
        Ok(mebibytes) => large_file(dir.path(), mebibytes)?,
        Err(_) => many_files(dir.path())?,
    }
    let status = fs::read_to_string("/proc/self/status")?;
    println!("  peak memory {}", status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("?").trim());
    Ok(())
}

fn many_files(dir: &Path) -> Result<()> {
    println!("{FILES} files");
    for i in 0..FILES {
        let parent = dir.join(format!("volume/directory-{}", i / 100));
        fs::create_dir_all(&parent)?;
        fs::write(parent.join(format!("file-{i}")), i.to_string())?;
    }
    // Files younger than a second are always read again.
    thread::sleep(Duration::from_secs(2));
    measure("first", dir, &mut Database(None))?;
    measure("unchanged", dir, &mut Database(None))?;
    fs::write(dir.join("volume/one-more"), "new")?;
    measure("one new file", dir, &mut Database(None))
}

fn large_file(dir: &Path, mebibytes: usize) -> Result<()> {
    println!("one file of {mebibytes} MiB");
    let (mut file, mut noise) = (File::create(dir.join("volume/table"))?, vec![0; 1 << 20]);
    getrandom::fill(&mut noise).map_err(|e| Error::other(e.to_string()))?;
    (0..mebibytes).try_for_each(|_| file.write_all(&noise))?;
    let mut database = Database(Some(file));
    ["first", "touched", "touched"].iter().try_for_each(|name| measure(name, dir, &mut database))
}

fn measure(name: &str, dir: &Path, writers: &mut Database) -> Result<()> {
    let (start, cpu_before, (near, far)) = (Instant::now(), cpu_time()?, UnixStream::pair()?);
    let sources = [Source::whole("volume", dir.join("volume"))];
    let mode = Mode::Paused { writers, max_pause: Duration::from_secs(60) };
    let Report { pause, sent_bytes, .. } = thread::scope(|scope| {
        scope.spawn(|| receive(&dir.join("mirror"), far));
        send(&sources, &dir.join("state"), mode, 1, near, &AtomicBool::new(false))
    })?;
    let (elapsed, cpu) = (start.elapsed(), cpu_time()? - cpu_before);
    println!("  {name}: {elapsed:.2?}, CPU {cpu:.2?}, pause {pause:.2?}, {sent_bytes} bytes sent");
    Ok(())
}

/// The sum of `utime` and `stime`, which count hundredths of a second.
fn cpu_time() -> Result<Duration> {
    let ticks: u64 =
        fs::read_to_string("/proc/self/stat")?.split(' ').skip(13).take(2).flat_map(str::parse::<u64>).sum();
    Ok(Duration::from_millis(10 * ticks))
}
