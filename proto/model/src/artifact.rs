//! Artifacts: images and large directories that nodes keep for a project, so that no registry is needed.
//!
//! An artifact is a manifest and the layers that it lists. A layer is named by the SHA-256 of its uncompressed bytes,
//! which is the same in both of Docker's image stores. Reasons: docs/decisions/0041-images-without-a-registry.md.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use crate::digest::{sha256_hex, short_hash};
use crate::id::ProjectName;
use crate::image_name::{architecture, is_sha256};
use crate::limits::{ARTIFACT_LAYERS_MAX, ARTIFACT_PLATFORMS_MAX};

/// The registry in the names that agents give to shipped images. The top-level domain never resolves.
pub const REGISTRY: &str = "wherry.invalid";
/// Bytes of an image's name or platform in a manifest.
const TEXT_MAX_BYTES: usize = 512;
/// A build that asks for more paths counts as using its whole context.
pub const INPUT_PATHS_MAX_BYTES: usize = 4 << 10;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// What specs call it: a container's `image_id`, or the digest of an upload.
    pub id: String,
    /// The image's name or the directory's path, for people.
    pub name: String,
    pub origin: ArtifactOrigin,
    /// One for each platform. A directory has none: its only layer is `id`.
    pub images: Vec<ImageManifest>,
    /// Of an image that a Git source has built. Since State version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inputs: Option<BuildInputs>,
}

/// What an image was built from. A later build with the same inputs is skipped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BuildInputs {
    /// A digest of the Dockerfile, the build's options, and the inputs of the project's images that it uses.
    pub recipe: String,
    /// What BuildKit has asked for in the build context, perhaps with wildcards. Empty means all of it.
    pub paths: Vec<String>,
    /// A digest of those files, and of all other contexts.
    pub files: String,
}

impl BuildInputs {
    pub fn paths_fit(paths: &[String]) -> bool {
        paths.iter().map(|path| path.len() + 1).sum::<usize>() <= INPUT_PATHS_MAX_BYTES
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ArtifactOrigin {
    /// ctl has built it from a `build` section.
    Built,
    /// ctl has found it on its own machine.
    Uploaded,
    /// A node had it in its engine.
    Imported,
}

/// The image for one platform.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImageManifest {
    /// `OS/ARCH`.
    pub platform: String,
    /// The digest of its configuration, which is stored like a layer.
    pub config: String,
    /// The lowest first.
    pub layers: Vec<String>,
    /// Its id in the engine that it came from, by which it is recognised there without being saved again.
    pub engine_id: String,
    /// When it was built, in milliseconds since 1970.
    pub created_ms: u64,
}

impl Manifest {
    /// The id is that of the configuration, or a hash of all configurations if there are several platforms.
    pub fn of_images(name: &str, origin: ArtifactOrigin, mut images: Vec<ImageManifest>) -> Manifest {
        images.sort_by(|a, b| a.platform.cmp(&b.platform));
        let id = match &images[..] {
            [one] => one.config.clone(),
            several => {
                let configs: String = several.iter().map(|image| image.config.as_str()).collect();
                format!("sha256:{}", sha256_hex(configs.as_bytes()))
            }
        };
        Manifest { id, name: name.to_owned(), origin, images, inputs: None }
    }

    pub fn of_directory(name: &str, digest: &str) -> Manifest {
        let origin = ArtifactOrigin::Uploaded;
        Manifest { id: digest.to_owned(), name: name.to_owned(), origin, images: Vec::new(), inputs: None }
    }

    /// All that a node must have to hold it.
    pub fn layers(&self) -> BTreeSet<&str> {
        let of_images = self.images.iter().flat_map(|image| image.layers.iter().chain([&image.config]));
        of_images.chain(self.images.is_empty().then_some(&self.id)).map(String::as_str).collect()
    }

    /// The image that runs on a node of this architecture.
    pub fn image_for(&self, arch: &str) -> Option<&ImageManifest> {
        self.images.iter().find(|image| image.platform.split('/').nth(1).map(architecture) == Some(architecture(arch)))
    }

    /// Whether an engine's id of an image means this artifact, in either image store.
    pub fn has_image(&self, id: &str) -> bool {
        self.id == id || self.images.iter().any(|image| image.config == id || image.engine_id == id)
    }

    /// Whether both have the same images. Nodes with different image stores import one image under two ids.
    pub fn has_same_images(&self, other: &Manifest) -> bool {
        let [own, others] = [self, other].map(|manifest| manifest.images.iter().map(|image| &image.config));
        !self.images.is_empty() && own.eq(others)
    }

    /// Digests become file names on nodes, and the whole manifest goes into the log.
    pub fn check(&self) -> Result<(), String> {
        if self.images.len() > ARTIFACT_PLATFORMS_MAX {
            return Err(format!("an image may have at most {ARTIFACT_PLATFORMS_MAX} platforms"));
        }
        if self.images.iter().any(|image| image.layers.len() > ARTIFACT_LAYERS_MAX) {
            return Err(format!("an image may have at most {ARTIFACT_LAYERS_MAX} layers"));
        }
        let mut texts = self.images.iter().map(|image| &image.platform).chain([&self.name]);
        if texts.any(|text| text.len() > TEXT_MAX_BYTES || text.contains(char::is_control)) {
            return Err(format!("names may have at most {TEXT_MAX_BYTES} bytes, and no control characters"));
        }
        if self.inputs.as_ref().is_some_and(|inputs| !BuildInputs::paths_fit(&inputs.paths)) {
            return Err(format!("the paths of a build's inputs may have at most {INPUT_PATHS_MAX_BYTES} bytes"));
        }
        let ids = self.images.iter().map(|image| image.engine_id.as_str()).chain([self.id.as_str()]);
        let ids = ids.chain(self.inputs.iter().flat_map(|inputs| [inputs.recipe.as_str(), inputs.files.as_str()]));
        match self.layers().into_iter().chain(ids).all(is_sha256) {
            true => Ok(()),
            false => Err("a digest must be `sha256:` followed by 64 hexadecimal digits".to_owned()),
        }
    }
}

/// The repository of a project's shipped images in a node's engine.
pub fn repository(project: &ProjectName) -> String {
    // Docker is stricter about separators than project names are.
    let plain: String = project.as_str().chars().filter(char::is_ascii_alphanumeric).collect();
    match plain == project.as_str() {
        true => format!("{REGISTRY}/{plain}"),
        false => format!("{REGISTRY}/{plain}-{}", short_hash(&project.as_str())),
    }
}

/// The name of a shipped image in a node's engine.
pub fn local_name(project: &ProjectName, id: &str) -> String {
    format!("{}:{}", repository(project), id.trim_start_matches("sha256:"))
}

/// The name that a build on a node has until it is imported.
pub fn build_name(project: &ProjectName, random: u64) -> String {
    format!("{}:build-{random:016x}", repository(project))
}

pub fn is_build_name(name: &str) -> bool {
    is_shipped_name(name) && name.contains(":build-")
}

/// Whether an image with these names is in an engine only because it was shipped for other projects.
pub fn belongs_to_others(names: &[String], project: &ProjectName) -> bool {
    let own = format!("{}:", repository(project));
    !names.is_empty() && names.iter().all(|name| is_shipped_name(name) && !name.starts_with(&own))
}

pub fn is_shipped_name(name: &str) -> bool {
    name.split_once('/').is_some_and(|(registry, _)| registry.eq_ignore_ascii_case(REGISTRY))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(digit: char) -> String {
        format!("sha256:{}", digit.to_string().repeat(64))
    }

    fn image(platform: &str, config: char) -> ImageManifest {
        let (config, layers) = (digest(config), vec![digest('1')]);
        ImageManifest { platform: platform.to_owned(), config, layers, engine_id: digest('e'), created_ms: 1 }
    }

    #[test]
    fn an_id_depends_on_the_configurations_alone() {
        let of = |images| Manifest::of_images("app", ArtifactOrigin::Built, images);
        let (amd, arm) = (image("linux/amd64", 'a'), image("linux/arm64", 'b'));
        assert_eq!(of(vec![amd.clone()]).id, digest('a'));
        let both = of(vec![arm.clone(), amd.clone()]);
        assert_eq!(both.id, of(vec![amd.clone(), arm.clone()]).id);
        assert_eq!([both.image_for("x86_64"), both.image_for("aarch64")], [Some(&amd), Some(&arm)]);
        assert_eq!((both.image_for("riscv64"), both.layers().len(), both.check()), (None, 3, Ok(())));
    }

    #[test]
    fn a_digest_cannot_name_a_path() {
        let mut bad = image("linux/amd64", 'a');
        bad.layers.push("sha256:../../other/layer".to_owned());
        assert!(Manifest::of_images("app", ArtifactOrigin::Built, vec![bad]).check().is_err());
        assert!(Manifest::of_directory("./html", "/etc/shadow").check().is_err());
    }

    #[test]
    fn projects_never_share_a_repository() {
        let [shop, dashed, plain] = ["shop", "a_-b", "ab"].map(|name| name.parse::<ProjectName>().unwrap());
        assert_ne!(repository(&dashed), repository(&plain));
        let names = [local_name(&shop, &digest('a'))];
        assert!(belongs_to_others(&names, &plain) && !belongs_to_others(&names, &shop));
        assert!(!belongs_to_others(&[names[0].clone(), "app:1".to_owned()], &plain));
        assert!(!belongs_to_others(&[], &plain));
    }
}
