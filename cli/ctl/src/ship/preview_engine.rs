//! This machine's engine as the builds of a preview use it.
//!
//! Their images get temporary names. Under the names in the file, a later apply of the parent could ship them.

use std::collections::BTreeMap;

use builder::{BuildEngine, familiar};
use proto::artifact::build_name;
use proto::build::BuildSpec;
use proto::id::ProjectName;
use shipping::engine::{BuildSession, Engine, EngineError};
use shipping::platform::LocalStream;

#[derive(Debug)]
pub struct PreviewEngine<'a> {
    engine: &'a Engine,
    /// The temporary name of the latest image for each name in the file.
    renamed: BTreeMap<String, String>,
    made: Vec<String>,
}

impl<'a> PreviewEngine<'a> {
    pub fn of(engine: &'a Engine) -> PreviewEngine<'a> {
        PreviewEngine { engine, renamed: BTreeMap::new(), made: Vec::new() }
    }

    /// A name for the next image.
    pub fn new_name(&mut self, project: &ProjectName) -> String {
        let name = build_name(project, getrandom::u64().unwrap_or_default());
        self.made.push(name.clone());
        name
    }

    /// Later builds that use one of its tags get the image `name`.
    pub fn note_built(&mut self, build: &BuildSpec, name: &str) {
        self.renamed.extend(build.tags.iter().map(|tag| (familiar(tag).to_owned(), name.to_owned())));
    }

    /// Removes the images. BuildKit keeps its cache.
    pub async fn clean_up(self) {
        for name in self.made.iter().rev() {
            // A build that has failed has made none.
            let _ = self.engine.untag(name).await;
        }
    }
}

#[tonic::async_trait]
impl BuildEngine for PreviewEngine<'_> {
    async fn version(&self) -> Result<String, EngineError> {
        self.engine.version().await
    }

    fn renamed(&self) -> BTreeMap<String, String> {
        self.renamed.clone()
    }

    async fn connect(&self, session: Option<&BuildSession>) -> Result<LocalStream, EngineError> {
        self.engine.connect(session).await
    }
}
