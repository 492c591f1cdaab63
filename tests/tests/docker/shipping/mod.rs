//! Promise: one `ctl apply` takes a project, with its own images and files, from a laptop to the cluster.

mod images;
mod paths;
mod registry;
mod rights;
mod swarm;
