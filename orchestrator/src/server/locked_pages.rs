//! Keeps the program of a server in memory, once there is another server that could take the leadership from it.
//!
//! A host that runs out of memory drops the pages of running programs. Reading them again takes longer than the
//! election timeout. `MemoryMin=` is not enough: ctl and the agent run the same file, and a page belongs to the cgroup
//! that read it first.

use std::ops::Range;
use std::sync::Arc;

use tokio::sync::watch;

use crate::engine::State;

pub(super) async fn lock_when_replicated(mut state: watch::Receiver<Arc<State>>) {
    if state.wait_for(|state| state.servers().nth(1).is_some()).await.is_err() {
        return;
    }
    // Locking reads the rest of the program from the disk.
    let locking = tokio::task::spawn_blocking(|| lock(mapped_files(&std::fs::read_to_string("/proc/self/maps")?)));
    if let Ok(Err(error)) = locking.await {
        tracing::warn!(
            %error,
            "cannot lock the program in memory, so a host without memory may cause an election; set \
             LimitMEMLOCK=256M in the server's unit"
        );
    }
}

/// Until the process ends.
fn lock(ranges: impl IntoIterator<Item = Range<usize>>) -> anyhow::Result<()> {
    for range in ranges {
        std::mem::forget(region::lock(std::ptr::without_provenance::<u8>(range.start), range.len())?);
    }
    Ok(())
}

/// The addresses of the program and its libraries. The heap is left out, because locked memory cannot be given back.
fn mapped_files(maps: &str) -> impl Iterator<Item = Range<usize>> {
    maps.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        let (start, end) = fields.next()?.split_once('-')?;
        let range = usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?;
        (fields.next()?.starts_with('r') && fields.nth(3)?.starts_with('/')).then_some(range)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_readable_mappings_of_files_count() {
        let maps = "1000-3000 r-xp 00000000 fe:00 16120    /usr/local/bin/wherry (deleted)\n\
                    3000-4000 ---p 00002000 fe:00 16120    /usr/local/bin/wherry (deleted)\n\
                    4000-5000 rw-p 00003000 fe:00 16120    /usr/local/bin/wherry (deleted)\n\
                    5000-9000 rw-p 00000000 00:00 0 \n\
                    9000-a000 rw-p 00000000 00:00 0        [anon:mimalloc]\n\
                    a000-b000 r-xp 00000000 00:00 0        [vdso]\n";
        assert_eq!(Vec::from_iter(mapped_files(maps)), [0x1000..0x3000, 0x4000..0x5000]);
    }

    #[test]
    fn a_page_of_this_program_stays_locked() {
        let read = |name| std::fs::read_to_string(format!("/proc/self/{name}")).expect("a file of the kernel");
        let has_none = || read("status").lines().any(|line| line.split_whitespace().eq(["VmLck:", "0", "kB"]));
        assert!(has_none());
        // The whole test program is above the limit of an ordinary user.
        lock(mapped_files(&read("maps")).take(1).map(|range| range.start..range.start + 1)).expect("a lock");
        assert!(!has_none());
    }
}
