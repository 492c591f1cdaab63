//! Promise: with `standby: {sync: postgres}`, a database survives its host with every acknowledged commit.

mod failover;
mod faults;
mod leaving;
mod obstacles;
mod one_server;
mod planned_work;
pub mod setup;
mod throughput;
