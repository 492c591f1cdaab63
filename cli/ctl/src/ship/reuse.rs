//! Lets a Git source keep an image whose inputs have not changed, whether or not the node still has its build cache.

use std::collections::{BTreeMap, BTreeSet};

use builder::inputs::{files_digest, recipe_digest};
use proto::artifact::{BuildInputs, Manifest};

use super::Shipment;
use super::build_order::SharedBuild;

/// The inputs of the builds of one apply, as far as they are known yet.
#[derive(Debug)]
pub struct Inputs<'a> {
    builds: &'a [SharedBuild],
    /// Those that each image is shipped for.
    architectures: Vec<BTreeSet<String>>,
    known: Vec<Option<BuildInputs>>,
}

impl<'a> Inputs<'a> {
    pub fn of(builds: &'a [SharedBuild], architectures: &[BTreeSet<String>]) -> Inputs<'a> {
        Inputs { builds, architectures: architectures.to_vec(), known: vec![None; builds.len()] }
    }

    fn recipe(&self, index: usize) -> Option<String> {
        let mut more = Vec::from_iter(self.architectures[index].iter().map(String::as_str));
        for base in &self.builds[index].bases {
            let base = self.known[*base].as_ref()?;
            more.extend([base.recipe.as_str(), base.files.as_str()]);
        }
        recipe_digest(&self.builds[index].spec, &more)
    }

    /// The id of an image from the same inputs, which the cluster then keeps. Builds must be asked for in their order.
    pub async fn find(&mut self, Shipment { client, cluster, args, .. }: Shipment<'_>, index: usize) -> Option<String> {
        if self.architectures[index].is_empty() {
            // Only other builds use it, so no image records its paths.
            self.note_built(index, Vec::new());
            return None;
        }
        let (recipe, spec, mut digests) = (self.recipe(index)?, &self.builds[index].spec, BTreeMap::new());
        let is_same = |known: &&Manifest| {
            known.inputs.as_ref().filter(|inputs| inputs.recipe == recipe).is_some_and(
                |BuildInputs { paths, files, .. }| {
                    digests.entry(paths.clone()).or_insert_with(|| files_digest(spec, paths)).as_ref() == Some(files)
                },
            )
        };
        let found = cluster.artifacts_in_use_first().filter(|_| !args.rebuilds).find(is_same)?;
        client.keep_artifact(cluster.project.as_str(), &found.id).await.ok()?;
        self.known[index].clone_from(&found.inputs);
        Some(found.id.clone())
    }

    /// For a build that has used these `paths` of its context.
    pub fn note_built(&mut self, index: usize, paths: Vec<String>) -> Option<BuildInputs> {
        let paths = if BuildInputs::paths_fit(&paths) { paths } else { Vec::new() };
        let (recipe, files) = (self.recipe(index)?, files_digest(&self.builds[index].spec, &paths)?);
        Some(self.known[index].insert(BuildInputs { recipe, paths, files }).clone())
    }
}
