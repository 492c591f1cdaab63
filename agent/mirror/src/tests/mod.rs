//! Whole passes on real file systems. They need root, `python3`, `mkfs.ext4` and loop devices.

mod bad_input;
mod consistency;
mod earlier_copies;
mod faults;
mod fidelity;
mod rig;
mod trees;
