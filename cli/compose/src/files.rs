//! Finds and reads manifests, env files, configs and secrets: the only file system access in this crate.
//!
//! Reads are size-limited and never block on a pipe. The commands pass `Disk` to `load`.

use std::collections::BTreeMap;
use std::fs::{File, metadata};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use proto_model::limits::MANIFEST_MAX_BYTES;

use super::{ReadError, Sources, dotenv, encoding};

/// Default manifest names, in order of preference.
const DEFAULT_FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

pub const DOCKERFILE: &str = "Dockerfile";

/// Lists the manifest files, as an alternative to `-f`.
const FILES_VARIABLE: &str = "COMPOSE_FILE";
/// Overrides the separator in `COMPOSE_FILE`.
const SEPARATOR_VARIABLE: &str = "COMPOSE_PATH_SEPARATOR";
const DEFAULT_SEPARATOR: &str = if cfg!(windows) { ";" } else { ":" };
/// Lists env files to use instead of `.env`; set by `--env-file`.
pub const ENV_FILES_VARIABLE: &str = "COMPOSE_ENV_FILES";
/// Default override file names, in order of preference. Used only if no manifest is named explicitly.
const OVERRIDE_FILES: [&str; 4] =
    ["compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"];

/// The file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct Disk;

impl Sources for Disk {
    fn read(&self, path: &Path, max_bytes: usize) -> Result<Vec<u8>, ReadError> {
        // Check before opening, because opening a FIFO blocks until it has a writer.
        if !metadata(path).map_err(read_error)?.is_file() {
            return Err(ReadError::NotAFile);
        }
        let mut bytes = Vec::new();
        let limit = u64::try_from(max_bytes).unwrap_or(u64::MAX).saturating_add(1);
        File::open(path).map_err(read_error)?.take(limit).read_to_end(&mut bytes).map_err(read_error)?;
        if bytes.len() > max_bytes { Err(ReadError::TooLarge { max_bytes }) } else { Ok(bytes) }
    }
}

fn read_error(error: std::io::Error) -> ReadError {
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => ReadError::NotFound,
        ErrorKind::IsADirectory => ReadError::NotAFile,
        _ => ReadError::Other(error.to_string()),
    }
}

/// The manifest files to use without `-f`: `COMPOSE_FILE` (from the environment or `.env`), or else the default files
/// in `dir` or its nearest ancestor that has any. Empty if none are found.
pub fn chosen(dir: &Path, env: &BTreeMap<String, String>, sources: &dyn Sources) -> Vec<PathBuf> {
    let named = env_files(env);
    let mut dotenv = BTreeMap::new();
    for file in if named.is_empty() { vec![".env".into()] } else { named } {
        let bytes = sources.read(&dir.join(file), MANIFEST_MAX_BYTES).unwrap_or_default();
        let text = encoding::decode(&bytes).unwrap_or_default();
        let found = dotenv::parse(&text, &|name| env.get(name).cloned(), &dotenv).variables;
        dotenv.extend(found);
    }
    let setting = |name: &str| env.get(name).or(dotenv.get(name)).filter(|value| !value.is_empty()).cloned();
    match setting(FILES_VARIABLE) {
        None => nearest(dir),
        Some(files) => {
            let separator = setting(SEPARATOR_VARIABLE).unwrap_or_else(|| DEFAULT_SEPARATOR.to_owned());
            files.split(&separator).filter(|file| !file.is_empty()).map(PathBuf::from).collect()
        }
    }
}

/// The env files listed in `COMPOSE_ENV_FILES`.
pub fn env_files(env: &BTreeMap<String, String>) -> Vec<PathBuf> {
    let named = env.get(ENV_FILES_VARIABLE).map(String::as_str).unwrap_or_default();
    named.split(',').map(str::trim).filter(|file| !file.is_empty()).map(PathBuf::from).collect()
}

/// The default files in `dir` or its nearest ancestor that has any, relative to `dir`.
fn nearest(dir: &Path) -> Vec<PathBuf> {
    let mut way = PathBuf::new();
    for dir in dir.ancestors() {
        let found = discover(dir);
        if !found.is_empty() {
            return found.iter().map(|file| way.join(file)).collect();
        }
        way.push("..");
    }
    Vec::new()
}

/// The names of the default manifest in `dir` and of its override file, as far as they exist.
pub fn discover(dir: &Path) -> Vec<PathBuf> {
    let first_of = |names: [&str; 4]| names.iter().find(|name| dir.join(name).is_file()).map(PathBuf::from);
    match first_of(DEFAULT_FILES) {
        Some(file) => std::iter::once(file).chain(first_of(OVERRIDE_FILES)).collect(),
        None => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_is_a_file_and_small_enough() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("f");
        std::fs::write(&file, b"12345").expect("writable");
        assert_eq!(Disk.read(&file, 5), Ok(b"12345".to_vec()));
        assert_eq!(Disk.read(&file, 4), Err(ReadError::TooLarge { max_bytes: 4 }));
        assert_eq!(Disk.read(dir.path(), 5), Err(ReadError::NotAFile));
        assert_eq!(Disk.read(&dir.path().join("g"), 5), Err(ReadError::NotFound));
        assert_eq!(Disk.read(&file.join("g"), 5), Err(ReadError::NotFound));
    }

    #[test]
    fn finds_the_manifest_in_the_order_of_compose() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str| {
            std::fs::write(dir.path().join(name), b"").expect("writable");
            PathBuf::from(name)
        };
        write(OVERRIDE_FILES[3]);
        assert_eq!(discover(dir.path()), Vec::<PathBuf>::new());
        for (name, over) in DEFAULT_FILES.iter().zip(OVERRIDE_FILES).rev() {
            let both = [write(name), write(over)];
            assert_eq!(discover(dir.path()), both);
        }
    }

    #[test]
    fn finds_the_manifest_in_a_directory_above() {
        let dir = tempfile::tempdir().expect("a directory");
        let below = dir.path().join("src/deep");
        std::fs::create_dir_all(&below).expect("writable");
        std::fs::write(dir.path().join("compose.yaml"), b"").expect("writable");
        std::fs::write(dir.path().join("compose.override.yaml"), b"").expect("writable");
        let up = PathBuf::from("../..");
        assert_eq!(nearest(&below), [up.join("compose.yaml"), up.join("compose.override.yaml")]);
        std::fs::write(below.join("docker-compose.yml"), b"").expect("writable");
        assert_eq!(nearest(&below), [PathBuf::from("docker-compose.yml")]);
    }

    #[test]
    fn variables_name_the_files_before_the_directory_does() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).expect("writable");
        let chosen = |env: &[(&str, &str)]| {
            let env = env.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            let files = chosen(dir.path(), &env, &Disk);
            files.iter().map(|f| f.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
        };
        write("compose.yaml", "");
        assert_eq!(chosen(&[]), "compose.yaml");
        assert_eq!(chosen(&[("COMPOSE_FILE", "a.yaml:b/c.yaml")]), "a.yaml b/c.yaml");
        assert_eq!(chosen(&[("COMPOSE_FILE", "")]), "compose.yaml");
        write(".env", "COMPOSE_PATH_SEPARATOR=;\nCOMPOSE_FILE=x.yaml;y:z.yaml\n");
        assert_eq!(chosen(&[]), "x.yaml y:z.yaml");
        assert_eq!(chosen(&[("COMPOSE_FILE", "a.yaml")]), "a.yaml");
    }
}
