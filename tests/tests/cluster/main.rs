//! The tests of real servers, as processes or in this process, with agents on a fake runtime. They need no Docker.

mod audit;
mod certificates;
mod check_is_apply;
mod completion;
mod descriptors;
mod disk_faults;
mod earlier_data;
mod elections;
mod isolation;
mod logs;
mod many_changes;
mod node_removal;
mod power_cuts;
mod rights;
mod rotation;
mod screens;
mod sealing_key;
mod second_node;
mod server;
mod servers_lab;
mod three_servers;
mod wherry;
