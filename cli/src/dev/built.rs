//! Tells a dev cluster's agent which images ctl has built for it, so that it may remove them when they are unused.

use std::collections::BTreeSet;
use std::path::Path;

use agent::images::garbage_collection::OwnImages;
use agent::runtime::docker::DockerRuntime;
use agent::runtime::{ContainerRuntime, RuntimeError};

/// What the engine had before a build: those images are the user's.
#[derive(Debug)]
pub struct ImagesBefore(Result<BTreeSet<String>, RuntimeError>);

impl ImagesBefore {
    pub async fn of(engine: &str) -> ImagesBefore {
        ImagesBefore(DockerRuntime::new(engine).images().await)
    }

    /// `home` is the directory of the dev cluster.
    pub fn note_new(self, home: &Path, id: &str) {
        OwnImages::of(&home.join("agent")).note_new(id, self.0);
    }
}
