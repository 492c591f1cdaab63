//! Protects the keys and secrets in this process's memory from core dumps and debuggers.

use rustix::io::Errno;
use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};

/// Disables core dumps for this process and its children, and lets only root read its memory.
///
/// # Errors
/// If the kernel refuses. The program may continue anyway.
pub fn keep_memory_to_itself() -> Result<(), Errno> {
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    let limited = setrlimit(Resource::Core, none);
    set_dumpable_behavior(DumpableBehavior::NotDumpable).and(limited)
}
