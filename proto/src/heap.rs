//! Makes the programs that run for months give freed memory back to the kernel.
//!
//! mimalloc does that as a side effect of later allocations, or when a thread exits. An idle process has too few of
//! either, so it would keep all that its last busy moment has needed.

use std::cell::Cell;
use std::time::{Duration, Instant};

use tokio::runtime::Builder;

const COLLECT_EVERY: Duration = Duration::from_secs(10);
/// With tokio's 10 s, a few periodic calls keep all threads of a burst alive, and with them their heaps.
const BLOCKING_THREADS_KEPT: Duration = Duration::from_secs(1);

/// For a runtime with several threads, all drivers, and a heap that shrinks again.
pub fn runtime_builder() -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.enable_all().thread_keep_alive(BLOCKING_THREADS_KEPT).on_thread_park(collect_if_due);
    builder
}

fn collect_if_due() {
    thread_local!(static COLLECTED_AT: Cell<Instant> = Cell::new(Instant::now()));
    if COLLECTED_AT.get().elapsed() >= COLLECT_EVERY {
        COLLECTED_AT.set(Instant::now());
        mimalloc::collect(false);
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    #[global_allocator]
    static MEMORY: mimalloc::MiMalloc = mimalloc::MiMalloc;

    fn anonymous_mib() -> u64 {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        kib.trim().trim_end_matches(" kB").parse::<u64>().unwrap() >> 10
    }

    #[test]
    fn a_collection_returns_what_another_thread_has_freed() {
        let buffers = Vec::from_iter((0..1_000).map(|_| vec![1_u8; 200 << 10]));
        let full = anonymous_mib();
        std::thread::spawn(|| drop(buffers)).join().unwrap();
        let end = Instant::now() + Duration::from_secs(20);
        while anonymous_mib() > full - 150 {
            assert!(Instant::now() < end, "{} of {full} MiB are still in use", anonymous_mib());
            std::thread::sleep(Duration::from_secs(1));
            mimalloc::collect(false);
        }
    }
}
