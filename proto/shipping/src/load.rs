//! Writes the archive that `docker load` takes in both image stores: an OCI layout and `manifest.json` in one tar.
//!
//! The lowest layers may be left out if the engine has them, together with all layers below them.

use proto_model::artifact::ImageManifest;
use proto_model::digest::sha256_hex;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read, Write};

use crate::saved::CONFIG_MAX_BYTES;

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// Where the layers come from.
pub trait Layers {
    /// Uncompressed.
    fn size(&self, digest: &str) -> io::Result<u64>;
    /// Uncompressed.
    fn open(&self, digest: &str) -> io::Result<Box<dyn Read>>;
}

/// Writes `image` as `name`, without its first `known` layers. Blocks.
pub fn write_archive(
    image: &ImageManifest,
    name: &str,
    known: usize,
    layers: &dyn Layers,
    out: &mut dyn Write,
) -> io::Result<()> {
    check_config(&mut layers.open(&image.config)?, &image.layers)?;
    let describe = |kind: &str, digest: &String| {
        io::Result::Ok(json!({"mediaType": kind, "digest": digest, "size": layers.size(digest)?}))
    };
    let listed = image.layers.iter().map(|digest| describe("application/vnd.oci.image.layer.v1.tar", digest));
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": describe("application/vnd.oci.image.config.v1+json", &image.config)?,
        "layers": listed.collect::<io::Result<Vec<Value>>>()?,
    })
    .to_string();
    let digest = format!("sha256:{}", sha256_hex(manifest.as_bytes()));
    let index = json!({"schemaVersion": 2, "manifests": [{
        "mediaType": MANIFEST,
        "digest": digest,
        "size": manifest.len(),
        "annotations": {"io.containerd.image.name": name},
    }]});
    let paths = Vec::from_iter(image.layers.iter().map(|digest| path(digest)));
    let classic = json!([{"Config": path(&image.config), "RepoTags": [name], "Layers": paths}]);

    let mut archive = tar::Builder::new(out);
    let mut add = |path: &str, size: u64, content: &mut dyn Read| {
        let mut header = tar::Header::new_gnu();
        header.set_size(size);
        header.set_mode(0o644);
        archive.append_data(&mut header, path, content)
    };
    for (path, text) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"}).to_string()),
        ("index.json", index.to_string()),
        ("manifest.json", classic.to_string()),
        (&path(&digest), manifest),
    ] {
        add(path, text.len() as u64, &mut text.as_bytes())?;
    }
    for digest in image.layers.iter().skip(known).chain([&image.config]).collect::<BTreeSet<_>>() {
        add(&path(digest), layers.size(digest)?, &mut layers.open(digest)?)?;
    }
    archive.finish()
}

/// An engine takes an image's layers from its configuration, and uses those that it has without reading the archive. A
/// configuration that lists other layers than were uploaded would thus get another project's files.
fn check_config(config: &mut dyn Read, layers: &[String]) -> io::Result<()> {
    #[derive(Deserialize)]
    struct Config {
        rootfs: RootFs,
        #[serde(flatten)]
        others: BTreeMap<String, IgnoredAny>,
    }
    #[derive(Deserialize)]
    struct RootFs {
        diff_ids: Option<Vec<String>>,
        #[serde(flatten)]
        others: BTreeMap<String, IgnoredAny>,
    }
    let Config { rootfs, others } = serde_json::from_reader(BufReader::new(config.take(CONFIG_MAX_BYTES)))?;
    // Docker reads keys in any case.
    let mut keys = others.keys().chain(rootfs.others.keys());
    let is_ambiguous = keys.any(|key| ["ROOTFS", "DIFF_IDS"].contains(&key.to_uppercase().as_str()));
    match !is_ambiguous && rootfs.diff_ids.unwrap_or_default() == layers {
        true => Ok(()),
        false => Err(io::Error::other(
            "the image's configuration does not match its actual layers, so the image must first be rebuilt or \
             pulled again",
        )),
    }
}

fn path(digest: &str) -> String {
    format!("blobs/{}", digest.replacen(':', "/", 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_cannot_name_layers_that_were_not_uploaded() {
        let check = |config: &str| check_config(&mut config.as_bytes(), &["own".to_owned()]).is_ok();
        assert!(check(r#"{"os": "linux", "rootfs": {"type": "layers", "diff_ids": ["own"]}}"#));
        for config in [
            r#"{"rootfs": {"diff_ids": ["foreign"]}}"#,
            r#"{"rootfs": {"diff_ids": ["own"]}, "RootFS": {"diff_ids": ["foreign"]}}"#,
            r#"{"rootfs": {"diff_ids": ["own"], "diff_id\u017f": ["foreign"]}}"#,
            r#"{"rootfs": {"diff_ids": ["foreign"], "diff_ids": ["own"]}}"#,
        ] {
            assert!(!check(config), "{config}");
        }
    }
}
