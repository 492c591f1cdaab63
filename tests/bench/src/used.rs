//! What a process holds and has used, as the kernel counts it.

use anyhow::Context;

/// The kernel counts processor time in these, on every architecture it runs on today (USER_HZ).
const TICK_MS: f64 = 10.0;

/// What one process holds and has used.
#[derive(Debug, Clone, Copy)]
pub struct Used {
    /// Resident memory.
    pub rss_kib: f64,
    /// The same, with what it shares counted in part.
    pub pss_kib: f64,
    /// Resident memory that no file backs.
    pub anonymous_kib: f64,
    /// Processor time since it began, its own and the kernel's for it.
    pub cpu_ms: f64,
}

/// Of a process that runs.
///
/// # Errors
/// When it has ended.
pub fn used(pid: u32) -> anyhow::Result<Used> {
    let read = |file: &str| {
        let path = format!("/proc/{pid}/{file}");
        std::fs::read_to_string(&path).with_context(|| format!("{path}: the process has ended"))
    };
    let rollup = read("smaps_rollup")?;
    let kib = |key: &str| -> anyhow::Result<f64> {
        let line = rollup.lines().find(|l| l.starts_with(key)).with_context(|| format!("no {key} in smaps_rollup"))?;
        Ok(line.split_whitespace().nth(1).context("no number")?.parse()?)
    };
    let stat = read("stat")?;
    let (_, fields) = stat.rsplit_once(") ").context("no name in stat")?;
    let fields: Vec<&str> = fields.split(' ').collect();
    let ticks: f64 = fields[11].parse::<f64>()? + fields[12].parse::<f64>()?;
    Ok(Used {
        rss_kib: kib("Rss:")?,
        pss_kib: kib("Pss:")?,
        anonymous_kib: kib("Anonymous:")?,
        cpu_ms: ticks * TICK_MS,
    })
}
