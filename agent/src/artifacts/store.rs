//! The layers and manifests that this node keeps for each project, as files below `artifacts/PROJECT/`.
//!
//! The engine is no safe place for them: `docker image prune` empties it, and the containerd store cannot always export
//! what it runs. A layer is a zstd file that begins with a skippable frame holding its uncompressed size. Files appear
//! under their names only when they are verified and synced. All of this blocks.

use proto::artifact::Manifest;
use proto::id::ProjectName;
use proto::image_name::is_sha256;
use shipping::layer::{self, SparingWriter};
use shipping::load::Layers;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::quota::Quota;

/// zstd's magic number of a skippable frame, and the length of its content.
const FRAME: [u8; 8] = [0x50, 0x2a, 0x4d, 0x18, 8, 0, 0, 0];
const HEADER_BYTES: u64 = 16;
/// What zstd may add to data that it cannot compress, with a wide margin: one part in this many, and a page.
const OVERHEAD_PARTS: u64 = 64;
const PAGE_BYTES: u64 = 4096;
/// How far the compressed bytes may run ahead of what they contain.
const READ_AHEAD_BYTES: u64 = 1 << 20;
const LAYER: &str = "zst";
const MANIFEST: &str = "json";

/// One project's directory.
#[derive(Debug, Clone)]
pub struct Store {
    pub project: ProjectName,
    dir: PathBuf,
}

pub fn root(data_dir: &Path) -> PathBuf {
    data_dir.join("artifacts")
}

impl Store {
    pub fn of(data_dir: &Path, project: &ProjectName) -> Store {
        Store { project: project.clone(), dir: root(data_dir).join(project.as_str()) }
    }

    pub fn all(data_dir: &Path) -> Vec<Store> {
        let entries = fs::read_dir(root(data_dir)).into_iter().flatten().flatten();
        entries.filter_map(|entry| Some(Store::of(data_dir, &entry.file_name().to_str()?.parse().ok()?))).collect()
    }

    /// Creates the directory if it is missing.
    pub fn dir(&self) -> io::Result<&Path> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir).map(|()| self.dir.as_path())
    }

    fn path(&self, digest: &str, kind: &str) -> io::Result<PathBuf> {
        let hex = digest.strip_prefix("sha256:").filter(|_| is_sha256(digest)).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.dir.join(hex).with_extension(kind))
    }

    /// The layers of `manifest` that are not here. The others count as new, so that they are not collected meanwhile.
    pub fn lacking(&self, manifest: &Manifest) -> Vec<String> {
        let is_here = |digest: &str| File::open(self.path(digest, LAYER)?)?.set_modified(SystemTime::now());
        manifest.layers().into_iter().filter(|digest| is_here(digest).is_err()).map(str::to_owned).collect()
    }

    /// Like `lacking`, and counts the other layers in `quota`.
    pub fn wanted(&self, manifest: &Manifest, quota: &Quota) -> Vec<String> {
        quota.count_present(manifest.layers().into_iter().filter_map(|digest| self.size(digest).ok()).sum());
        self.lacking(manifest)
    }

    /// Stores a compressed layer, unless it is another one than `digest` says, or there is no room for it.
    pub fn put_layer(&self, digest: &str, compressed: &mut dyn Read, quota: &Quota) -> io::Result<()> {
        let (mut meter, plain, stored) = (quota.meter(), Cell::new(0), Cell::new(0));
        // Only the uncompressed bytes count, so the others must not be many more.
        let check_padding = |slack: u64| match stored.get() <= plain.get() + plain.get() / OVERHEAD_PARTS + slack {
            true => Ok(()),
            false => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("layer {} is much larger than its content; compress it without padding", layer::short(digest)),
            )),
        };
        self.write(&self.path(digest, LAYER)?, |mut file| {
            file.write_all(&[FRAME, [0; 8]].concat())?;
            let mut sparing = SparingWriter::new(file);
            let mut keep = Sink(|bytes: &[u8]| {
                stored.set(stored.get() + bytes.len() as u64);
                check_padding(READ_AHEAD_BYTES).and_then(|()| sparing.write_all(bytes))
            });
            let mut count = Sink(|bytes: &[u8]| {
                plain.set(plain.get() + bytes.len() as u64);
                meter.spend(bytes.len() as u64)
            });
            let size = layer::verify_metered(compressed, digest, &mut keep, &mut count)?;
            check_padding(PAGE_BYTES)?;
            file.write_all_at(&size.to_le_bytes(), FRAME.len() as u64)
        })?;
        meter.keep();
        Ok(())
    }

    /// The uncompressed size of each layer.
    pub fn sizes(&self, manifest: &Manifest) -> io::Result<BTreeMap<String, u64>> {
        manifest.layers().into_iter().map(|digest| Ok((digest.to_owned(), self.size(digest)?))).collect()
    }

    /// The uncompressed size of all layers, whether a manifest lists them or not. Each takes at least a page.
    pub fn bytes(&self) -> u64 {
        self.files(LAYER).filter_map(|(digest, ..)| self.size(&digest?).ok()).map(|size| size.max(PAGE_BYTES)).sum()
    }

    pub fn put_manifest(&self, manifest: &Manifest) -> io::Result<()> {
        self.write(&self.path(&manifest.id, MANIFEST)?, |mut file| file.write_all(&serde_json::to_vec(manifest)?))
    }

    fn write(&self, path: &Path, fill: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
        let partial = tempfile::NamedTempFile::new_in(self.dir()?)?;
        fill(partial.as_file())?;
        partial.as_file().sync_all()?;
        partial.persist(path)?;
        File::open(&self.dir)?.sync_all()
    }

    /// A layer as it travels.
    pub fn compressed(&self, digest: &str) -> io::Result<File> {
        let mut file = File::open(self.path(digest, LAYER)?)?;
        file.seek(SeekFrom::Start(HEADER_BYTES)).map(|_| file)
    }

    /// Reads a layer to its end, and removes it if it is damaged.
    pub fn verify(&self, digest: &str) -> io::Result<()> {
        let read = layer::verify(&mut self.compressed(digest)?, digest, &mut io::sink());
        let checked = read.and_then(|size| match self.size(digest)? == size {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "layer {} was corrupt, so the node discarded it; if this persists, run `ctl apply` again",
                layer::short(digest)
            ))),
        });
        checked.or_else(|error| match error.raw_os_error() {
            // A file that could not be opened may be whole.
            Some(_) => Err(error),
            None => fs::remove_file(self.path(digest, LAYER)?).and(Err(error)),
        })
    }

    pub fn manifest(&self, id: &str) -> Option<Manifest> {
        serde_json::from_slice(&fs::read(self.path(id, MANIFEST).ok()?).ok()?).ok()
    }

    /// The manifest, if all its layers are here.
    pub fn whole(&self, id: &str) -> Option<Manifest> {
        self.manifest(id).filter(|manifest| self.lacking(manifest).is_empty())
    }

    /// Each file's id or digest if it has one of that kind, with its path and age.
    fn files(&self, kind: &'static str) -> impl Iterator<Item = (Option<String>, PathBuf, Duration)> {
        fs::read_dir(&self.dir).into_iter().flatten().flatten().map(move |entry| {
            let hex = entry
                .file_name()
                .to_str()
                .and_then(|name| Some(name.strip_suffix(kind)?.strip_suffix('.')?.to_owned()));
            let age = entry.metadata().and_then(|m| m.modified()).ok().and_then(|at| at.elapsed().ok());
            (hex.map(|hex| format!("sha256:{hex}")), entry.path(), age.unwrap_or_default())
        })
    }

    /// The ids of the manifests that were written at least `age` ago.
    pub fn ids(&self, age: Duration) -> Vec<String> {
        self.files(MANIFEST).filter(|(.., since)| *since >= age).filter_map(|(id, ..)| id).collect()
    }

    pub fn remove_manifest(&self, id: &str) -> io::Result<()> {
        fs::remove_file(self.path(id, MANIFEST)?)
    }

    /// Removes the layers that no manifest lists, and unfinished files, once they are older than `age`.
    pub fn remove_unlisted(&self, age: Duration) -> io::Result<()> {
        let mut listed = BTreeSet::new();
        // Not by `ids`, which takes a directory that cannot be listed for an empty one.
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let Some(hex) = path.file_stem().filter(|_| path.extension().is_some_and(|kind| kind == MANIFEST)) else {
                continue;
            };
            let id = format!("sha256:{}", hex.display());
            // A manifest that cannot be read may list any layer.
            let manifest = self.manifest(&id).ok_or_else(|| io::Error::other(format!("cannot read manifest {id}")))?;
            listed.extend(manifest.layers().into_iter().map(str::to_owned));
        }
        for (digest, path, since) in self.files(LAYER) {
            let is_kept =
                path.extension().is_some_and(|kind| kind == MANIFEST) || digest.is_some_and(|d| listed.contains(&d));
            if !is_kept && since >= age {
                fs::remove_file(path)?;
            }
        }
        if fs::metadata(&self.dir)?.modified()?.elapsed().is_ok_and(|since| since >= age) {
            // This succeeds only if nothing is left of the project.
            let _ = fs::remove_dir(&self.dir);
        }
        Ok(())
    }
}

struct Sink<F>(F);

impl<F: FnMut(&[u8]) -> io::Result<()>> Write for Sink<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.0)(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Layers for Store {
    fn size(&self, digest: &str) -> io::Result<u64> {
        let mut bytes = [0; 8];
        self.compressed(digest)?.read_exact_at(&mut bytes, FRAME.len() as u64).map(|()| u64::from_le_bytes(bytes))
    }

    fn open(&self, digest: &str) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(layer::decompressed(self.compressed(digest)?)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::artifacts::quota::Quotas;
    use proto::v1::ArtifactRoom;

    fn put(store: &Store, text: &str) -> Manifest {
        let (digest, mut compressed) = (format!("sha256:{}", proto::digest::sha256_hex(text.as_bytes())), Vec::new());
        layer::compress(&mut text.as_bytes(), &mut compressed).unwrap();
        store.put_layer(&digest, &mut &compressed[..], &Quota::unlimited()).unwrap();
        Manifest::of_directory("./html", &digest)
    }

    #[test]
    fn a_layer_is_kept_while_a_manifest_lists_it_and_for_its_own_project_only() {
        let dir = tempfile::tempdir().unwrap();
        let [shop, blog] = ["shop", "blog"].map(|name| Store::of(dir.path(), &name.parse().unwrap()));
        let (used, unused) = (put(&shop, "used"), put(&shop, "unused"));
        shop.put_manifest(&used).unwrap();
        assert_eq!((shop.size(&used.id).unwrap(), blog.lacking(&used)), (4, vec![used.id.clone()]));
        shop.remove_unlisted(Duration::from_secs(60)).unwrap();
        assert!(shop.lacking(&unused).is_empty(), "an upload that was cut may go on");
        shop.remove_unlisted(Duration::ZERO).unwrap();
        assert_eq!((shop.whole(&used.id), shop.lacking(&unused).len()), (Some(used.clone()), 1));
        shop.remove_manifest(&used.id).unwrap();
        shop.remove_unlisted(Duration::ZERO).unwrap();
        assert_eq!(fs::read_dir(shop.dir().unwrap()).unwrap().count(), 0);
    }

    #[test]
    fn a_wrong_layer_is_never_stored_and_a_rotten_one_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::of(dir.path(), &"shop".parse().unwrap());
        let (manifest, other) = (put(&store, "layer"), format!("sha256:{}", "0".repeat(64)));
        assert!(store.put_layer(&other, &mut store.compressed(&manifest.id).unwrap(), &Quota::unlimited()).is_err());
        assert_eq!(fs::read_dir(store.dir().unwrap()).unwrap().count(), 1);
        store.verify(&manifest.id).unwrap();
        let file = File::options().write(true).open(store.path(&manifest.id, LAYER).unwrap()).unwrap();
        file.write_all_at(b"L", HEADER_BYTES + 9).unwrap();
        assert!(store.verify(&manifest.id).is_err());
        assert_eq!(store.lacking(&manifest), [manifest.id]);
    }

    #[test]
    fn no_layer_is_removed_because_a_file_cannot_be_opened() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::of(dir.path(), &"shop".parse().unwrap());
        let (manifest, aside) = (put(&store, "layer"), dir.path().join("aside"));
        store.put_manifest(&manifest).unwrap();
        let fails_without = |path: &Path, call: &dyn Fn() -> io::Result<()>| {
            fs::rename(path, &aside).unwrap();
            std::os::unix::fs::symlink(path, path).unwrap();
            assert!(call().is_err() && path.is_symlink(), "{path:?}");
            fs::remove_file(path).unwrap();
            fs::rename(&aside, path).unwrap();
        };
        fails_without(&store.dir, &|| store.remove_unlisted(Duration::ZERO));
        fails_without(&store.path(&manifest.id, MANIFEST).unwrap(), &|| store.remove_unlisted(Duration::ZERO));
        fails_without(&store.path(&manifest.id, LAYER).unwrap(), &|| store.verify(&manifest.id));
        store.verify(&manifest.id).unwrap();
    }

    fn send(store: &Store, quota: &Quota, byte: u8, len: usize, padding: u32) -> io::Result<()> {
        let (plain, mut compressed) = (vec![byte; len], Vec::new());
        shipping::layer::compress(&mut &plain[..], &mut compressed).unwrap();
        // A frame that zstd skips.
        compressed.extend([0x50, 0x2a, 0x4d, 0x18].into_iter().chain(padding.to_le_bytes()));
        compressed.resize(compressed.len() + padding as usize, 0);
        store.put_layer(&format!("sha256:{}", proto::digest::sha256_hex(&plain)), &mut &compressed[..], quota)
    }

    #[test]
    fn layers_are_counted_uncompressed_and_with_those_of_unfinished_uploads() {
        let (dir, quotas) = (tempfile::tempdir().unwrap(), Quotas::default());
        let [shop, blog] = ["shop", "blog"].map(|name| Store::of(dir.path(), &name.parse().unwrap()));
        let limits = ArtifactRoom { artifact_bytes: 100_000, refusal: "no room".into(), project_bytes: 200_000 };
        let open = |store: &Store| quotas.open(&store.project, Some(limits.clone()), || store.bytes());
        let (first, second) = (open(&shop), open(&shop));
        assert_eq!(send(&shop, &first, 1, 100_001, 0).unwrap_err().to_string(), "no room");
        send(&shop, &first, 1, 100_000, 0).unwrap();
        send(&shop, &second, 2, 90_000, 0).unwrap();
        let is_refused = || send(&shop, &open(&shop), 3, 20_000, 0).unwrap_err().to_string().contains("unfinished");
        assert!(is_refused());
        drop((first, second));
        assert!(is_refused() && shop.bytes() == 190_000);
        send(&blog, &open(&blog), 3, 20_000, 0).unwrap();
        assert_eq!(send(&blog, &open(&blog), 4, 10, 10_000).unwrap_err().kind(), io::ErrorKind::InvalidData);
        shop.remove_unlisted(Duration::ZERO).unwrap();
        send(&shop, &open(&shop), 3, 20_000, 0).unwrap();
    }
}
