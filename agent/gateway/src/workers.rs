//! One thread and runtime for each core. A connection stays on its thread, with the connections to tasks that it uses.

use std::cell::Cell;
use std::io;
use std::sync::{Mutex, MutexGuard};

use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;

use crate::lock::locked;

pub const WORKERS_MAX: usize = proto_route::THREADS_MAX;
/// Of all threads that serve clients.
pub const THREAD_NAME: &str = "gateway";

thread_local!(static WORKER: Cell<usize> = const { Cell::new(0) });

/// The index of the worker that calls.
pub fn current() -> usize {
    WORKER.get()
}

/// The threads end at `stop`, and close what they hold.
pub fn start(stop: &CancellationToken) -> io::Result<Vec<Handle>> {
    let start_one = |index| {
        let (runtime, stop) = (Builder::new_current_thread().enable_all().build()?, stop.clone());
        let handle = runtime.handle().clone();
        std::thread::Builder::new().name(THREAD_NAME.to_owned()).spawn(move || {
            WORKER.set(index);
            runtime.block_on(stop.cancelled());
        })?;
        Ok(handle)
    };
    (0..std::thread::available_parallelism().map_or(1, usize::from).min(WORKERS_MAX)).map(start_one).collect()
}

/// A value for each worker, so that workers do not contend for a lock or a cache line.
#[derive(Debug, Default)]
pub struct PerWorker<T>([Padded<T>; WORKERS_MAX]);

#[derive(Debug, Default)]
#[repr(align(64))]
struct Padded<T>(Mutex<T>);

impl<T> PerWorker<T> {
    pub fn own(&self) -> MutexGuard<'_, T> {
        locked(&self.0[WORKER.get()].0)
    }

    pub fn all(&self) -> impl Iterator<Item = MutexGuard<'_, T>> {
        self.0.iter().map(|value| locked(&value.0))
    }
}
