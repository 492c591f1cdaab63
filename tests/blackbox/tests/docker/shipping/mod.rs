//! Promise: one `ctl apply` takes a project, with its own images and files, from a laptop to the cluster.

mod as_compose;
mod builds;
mod images;
mod moves;
mod obstacles;
mod paths;
mod podman;
mod registry;
mod releases;
mod rights;
mod swarm;
mod variables;
