//! Reads what `docker save` writes, in the forms of every engine and image store.
//!
//! Engine 20.10 writes `ID/layer.tar`; later ones write `blobs/sha256/HEX`, and the containerd store compresses some.
//! `manifest.json` lists the paths in the order of the configuration's `diff_ids`, and comes last. So the archive is kept
//! in a file without a name, and only the layers that somebody asks for are read.

use proto_model::artifact::ImageManifest;
use proto_model::digest::sha256_hex;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;

use crate::engine::{Engine, EngineError};
use crate::{chunks, layer, platform};

/// Bytes of an image's configuration, and of `manifest.json`.
pub const CONFIG_MAX_BYTES: u64 = 8 << 20;

#[derive(Debug, Clone)]
pub struct SavedImage {
    pub manifest: ImageManifest,
    /// By digest. The containerd store leaves out layers that it has only unpacked.
    parts: BTreeMap<String, Arc<dyn Blob>>,
}

/// A configuration or a layer as an engine has it, compressed or not.
pub trait Blob: std::fmt::Debug + Send + Sync {
    fn size(&self) -> u64;
    /// Blocks, and so does the reader.
    fn open(&self) -> io::Result<Box<dyn Read>>;

    /// For a manifest or a configuration. Blocks.
    fn bytes(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.open()?.take(CONFIG_MAX_BYTES).read_to_end(&mut bytes).map(|_| bytes)
    }
}

/// A range of the archive.
#[derive(Debug, Clone)]
struct Part {
    file: Arc<File>,
    offset: u64,
    left: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    config: String,
    layers: Option<Vec<String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Config {
    os: String,
    architecture: String,
    created: Option<String>,
    rootfs: RootFs,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RootFs {
    diff_ids: Option<Vec<String>>,
}

impl SavedImage {
    /// Saves the image with this id of the engine into the directory `scratch`.
    pub async fn of(engine: &Engine, id: &str, scratch: &Path) -> Result<SavedImage, EngineError> {
        let in_scratch = |error| EngineError::Local(format!("cannot save the image in {}: {error}", scratch.display()));
        let file = tempfile::tempfile_in(scratch).map_err(|error| in_scratch(error.to_string()))?;
        let file = engine.save(id, file).await.map_err(|error| match error {
            EngineError::Local(why) => in_scratch(why),
            other => other,
        })?;
        let id = id.to_owned();
        Ok(chunks::blocking(move || SavedImage::read(file, id)).await?)
    }

    fn read(mut file: File, engine_id: String) -> io::Result<SavedImage> {
        file.rewind()?;
        let (file, mut by_path) = (Arc::new(file), BTreeMap::new());
        for entry in tar::Archive::new(&*file).entries_with_seek()? {
            let entry = entry?;
            if entry.header().entry_type().is_file() {
                let part = Part { file: Arc::clone(&file), offset: entry.raw_file_position(), left: entry.size() };
                by_path.insert(String::from_utf8_lossy(&entry.path_bytes()).into_owned(), part);
            }
        }
        let missing = |path: &str| {
            io::Error::other(format!(
                "`docker save` left out {path} when it exported the image; build or pull the image again"
            ))
        };
        let blob = |path: &str| by_path.get(path).map(|part| Arc::new(part.clone()) as Arc<dyn Blob>);
        let listed = blob("manifest.json").ok_or_else(|| missing("manifest.json"))?.bytes()?;
        let listed: Option<Vec<Listed>> = serde_json::from_slice(&listed)?;
        let listed = listed.into_iter().flatten().next().ok_or_else(|| missing("manifest"))?;
        let config = blob(&listed.config).ok_or_else(|| missing(&listed.config))?;
        SavedImage::of_blobs(engine_id, config, listed.layers.iter().flatten().map(|path| blob(path)))
    }

    /// `layers` are in the order of the configuration's `diff_ids`. Blocks.
    pub fn of_blobs(
        engine_id: String,
        config_blob: Arc<dyn Blob>,
        layers: impl Iterator<Item = Option<Arc<dyn Blob>>>,
    ) -> io::Result<SavedImage> {
        let bytes = config_blob.bytes()?;
        let config: Config = serde_json::from_slice(&bytes)?;
        let created = config.created.and_then(|text| text.parse::<jiff::Timestamp>().ok());
        let manifest = ImageManifest {
            platform: format!("{}/{}", config.os, config.architecture),
            config: format!("sha256:{}", sha256_hex(&bytes)),
            layers: config.rootfs.diff_ids.unwrap_or_default(),
            engine_id,
            created_ms: created.and_then(|at| u64::try_from(at.as_millisecond()).ok()).unwrap_or(0),
        };
        let blobs = manifest.layers.iter().zip(layers).chain([(&manifest.config, Some(config_blob))]);
        let parts = blobs.filter_map(|(digest, blob)| Some((digest.clone(), blob?))).collect();
        Ok(SavedImage { manifest, parts })
    }

    /// The bytes that each layer takes as the engine has it.
    pub fn sizes(&self) -> impl Iterator<Item = (String, u64)> {
        self.parts.iter().map(|(digest, part)| (digest.clone(), part.size()))
    }

    pub fn has(&self, digest: &str) -> bool {
        self.parts.contains_key(digest)
    }

    /// Writes a layer, or the configuration, in the form in which it travels. Blocks.
    pub fn write_layer(&self, digest: &str, out: &mut dyn Write) -> io::Result<()> {
        let part = self.parts.get(digest).ok_or_else(|| left_out(digest))?;
        let mut stored = BufReader::with_capacity(128 * 1024, part.open()?);
        match stored.fill_buf()? {
            [0x1f, 0x8b, ..] => layer::compress(&mut flate2::bufread::MultiGzDecoder::new(stored), out),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => layer::compress(&mut zstd::Decoder::with_buffer(stored)?, out),
            _ => layer::compress(&mut stored, out),
        }
    }
}

/// The error for a layer that the engine runs but cannot export.
pub fn left_out(digest: &str) -> io::Error {
    io::Error::other(format!(
        "Docker cannot export the image's layer {}. The containerd image store left out the layer because \
         another image already had it. Remove the images that share the same base image, then pull or \
         build this image again",
        layer::short(digest)
    ))
}

impl Blob for Part {
    fn size(&self) -> u64 {
        self.left
    }

    fn open(&self) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(self.clone()))
    }
}

impl Read for Part {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let most = buffer.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        let length = platform::read_at(&self.file, &mut buffer[..most], self.offset)?;
        self.offset += length as u64;
        self.left -= length as u64;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn layers_are_found_by_their_order_in_any_compression() {
        let plain: [&[u8]; 4] = [b"plain", b"gzip", b"zstd", b"left out"];
        let digests = plain.map(|bytes| format!("sha256:{}", sha256_hex(bytes)));
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(plain[1]).unwrap();
        let config = json!({"os": "linux", "architecture": "arm64", "rootfs": {"diff_ids": digests}}).to_string();
        let listed = json!([{"Config": "c.json", "Layers": ["1/layer.tar", "blobs/2", "blobs/3", "blobs/4"]}]);
        let mut archive = tar::Builder::new(tempfile::tempfile().unwrap());
        for (path, bytes) in [
            ("blobs/3", zstd::encode_all(plain[2], 1).unwrap()),
            ("1/layer.tar", plain[0].to_vec()),
            ("blobs/2", gzip.finish().unwrap()),
            ("c.json", config.into_bytes()),
            ("manifest.json", listed.to_string().into_bytes()),
        ] {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            archive.append_data(&mut header, path, &bytes[..]).unwrap();
        }
        let saved = SavedImage::read(archive.into_inner().unwrap(), "id".to_owned()).unwrap();
        assert_eq!((saved.manifest.platform.as_str(), &saved.manifest.layers[..]), ("linux/arm64", &digests[..]));
        for digest in digests[..3].iter().chain([&saved.manifest.config]) {
            let mut sent = Vec::new();
            saved.write_layer(digest, &mut sent).unwrap();
            layer::verify(&mut &sent[..], digest, &mut io::sink()).unwrap();
        }
        assert!(saved.write_layer(&digests[3], &mut io::sink()).unwrap_err().to_string().contains("left out"));
    }
}
