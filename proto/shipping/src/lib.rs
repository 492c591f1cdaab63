//! What ctl and agents share to move images and files between machines.
//!
//! Images leave an engine by `save` and enter one by `load`, both over its socket, so no registry runs and no port has to
//! be reached. Nothing here knows the cluster. What differs between Linux, macOS and Windows is in `platform`.

pub mod chunks;
mod direct_grpc;
pub mod docker_config;
pub mod engine;
pub mod layer;
pub mod load;
pub mod platform;
pub mod saved;
pub mod times;
pub mod tree;
