//! Finds the `wherry` for a host's architecture: what `--from` names, this program, or this release's download.
//!
//! A tarball or a download is used only if it has its checksum. Downloads go through the system's `curl`, which knows the
//! user's proxies and certificates.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use proto::sync::Mutex;
use shipping::layer::Hashing;

use crate::args::ProgramSource;
use crate::exit::Failure;

/// Several times a debug build.
const PROGRAM_MAX_BYTES: u64 = 2 << 30;
const CHECKSUM_FILE_MAX_BYTES: u64 = 4_096;
/// The URL below which this version's files are published. The release workflow sets it for the build.
const RELEASE_URL_VARIABLE: &str = "WHERRY_RELEASE_URL";
const BUILT_IN_RELEASE_URL: Option<&str> = option_env!("WHERRY_RELEASE_URL");

#[derive(Debug, Clone)]
pub struct Program {
    pub path: PathBuf,
    pub sha256: String,
    arch: &'static str,
}

#[derive(Debug)]
pub struct Programs {
    all: Mutex<Vec<Program>>,
    /// Where a missing architecture is downloaded from. `None` with `--from`, which may be another version.
    release_url: Option<String>,
    /// Holds what was downloaded and unpacked.
    scratch: tempfile::TempDir,
}

impl Programs {
    /// `dir` is the working directory.
    pub fn load(source: &ProgramSource, dir: &Path) -> Result<Programs, Failure> {
        if !source.sha256.is_empty() && source.sha256.len() != source.from.len() {
            return Err(Failure::usage("pass --sha256 once for each --from, or omit --sha256"));
        }
        if let Some(wrong) =
            source.sha256.iter().find(|hex| hex.len() != 64 || !hex.chars().all(|c| c.is_ascii_hexdigit()))
        {
            return Err(Failure::usage(format!(
                "`{wrong}` is not a SHA-256 checksum, which has 64 hexadecimal digits"
            )));
        }
        let scratch = tempfile::tempdir().map_err(unreadable("a temporary directory"))?;
        let mut all = Vec::new();
        for (at, from) in source.from.iter().enumerate() {
            all.push(fetch(from, source.sha256.get(at), dir, &scratch.path().join(at.to_string()))?);
        }
        // `ctl` is a link to `wherry`, or has been installed beside it.
        let own = std::env::current_exe().ok().map(|file| file.with_file_name("wherry"));
        all.extend(own.filter(|_| source.from.is_empty()).and_then(|file| describe(file, "").ok()));
        let release_url = std::env::var(RELEASE_URL_VARIABLE).ok().or(BUILT_IN_RELEASE_URL.map(str::to_owned));
        let release_url = release_url.filter(|url| source.from.is_empty() && !url.is_empty());
        Ok(Programs { all: Mutex::new(all), release_url, scratch })
    }

    pub fn for_host(&self, destination: &str, arch: &str) -> Result<Program, Failure> {
        let mut all = self.all.lock();
        let tarball = format!("wherry-{}-linux-{arch}.tar.gz", proto::hello::VERSION);
        let hint = format!("add --from with the path or URL of {tarball}, from a release or from `make dist`");
        // The host has told its architecture, so only known ones may become part of a URL.
        let is_missing = ["x86_64", "aarch64"].contains(&arch) && all.iter().all(|program| program.arch != arch);
        if let Some(url) = self.release_url.as_ref().filter(|_| is_missing) {
            let from = format!("{}/{tarball}", url.trim_end_matches('/'));
            let program = fetch(&from, None, Path::new(""), &self.scratch.path().join(arch));
            all.push(program.map_err(|failure| Failure::refused(failure.message).hint(&hint))?);
        }
        all.iter().find(|program| program.arch == arch).cloned().ok_or_else(|| {
            Failure::refused(format!(
                "{destination} needs wherry for Linux on {arch}, but ctl has no binary for that platform"
            ))
            .hint(hint)
        })
    }
}

fn unreadable(name: &str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::refused(format!("cannot use {name}: {error}"))
}

fn fetch(from: &str, given: Option<&String>, dir: &Path, scratch: &Path) -> Result<Program, Failure> {
    let is_url = from.starts_with("https://") || from.starts_with("http://");
    let (file, checksum_file) = match is_url {
        true => (scratch.with_extension("download"), scratch.with_extension("sha256")),
        false => (dir.join(from), dir.join(format!("{from}.sha256"))),
    };
    let no_checksum = |why: String| Failure::refused(why).hint("specify the checksum with --sha256");
    if is_url && given.is_none() {
        if from.starts_with("http://") {
            return Err(no_checksum(format!(
                "{from} does not use HTTPS, so a checksum downloaded from there cannot be trusted"
            )));
        }
        download(&format!("{from}.sha256"), &checksum_file, CHECKSUM_FILE_MAX_BYTES)
            .map_err(|e| no_checksum(e.message))?;
    }
    if is_url {
        download(from, &file, PROGRAM_MAX_BYTES)?;
    }
    let is_tarball = head(&file, 2).map_err(unreadable(from))? == [0x1f, 0x8b];
    let beside = || Some(String::from_utf8_lossy(&head(&checksum_file, 64).ok()?).into_owned());
    match given.cloned().or_else(beside) {
        Some(expected) => {
            let found = sha256(&file).map_err(unreadable(from))?;
            if !found.eq_ignore_ascii_case(&expected) {
                return Err(Failure::refused(format!(
                    "{from} is damaged: its SHA-256 is {found}, but should be {expected}"
                )));
            }
        }
        None if is_tarball => return Err(no_checksum(format!("there is no {from}.sha256"))),
        None => {}
    }
    if is_tarball {
        unpack(&file, scratch).map_err(unreadable(from))?;
    }
    describe(if is_tarball { scratch.to_owned() } else { file }, from)
}

fn download(url: &str, to: &Path, max_bytes: u64) -> Result<(), Failure> {
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--silent", "--show-error", "--globoff", "--location", "--proto-redir", "=https"]);
    curl.args(["--connect-timeout", "30", "--speed-time", "60", "--max-filesize", &max_bytes.to_string(), "--output"]);
    let output = curl.arg(to).args(["--url", url]).stdin(Stdio::null()).output().map_err(unreadable("curl"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        Ok(())
    } else {
        Err(Failure::refused(format!("cannot download {url}: {}", said.trim())))
    }
}

/// Writes the tarball's `wherry` to `to`, whatever its path in there is.
fn unpack(tarball: &Path, to: &Path) -> io::Result<()> {
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(File::open(tarball)?).take(PROGRAM_MAX_BYTES));
    for entry in archive.entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_file() && entry.path()?.file_name().is_some_and(|name| name == "wherry") {
            let is_whole = io::copy(&mut entry, &mut File::create(to)?)? == entry.size();
            return if is_whole { Ok(()) } else { Err(io::Error::other("the file is truncated")) };
        }
    }
    Err(io::Error::other("the archive contains no `wherry` binary"))
}

fn describe(path: PathBuf, name: &str) -> Result<Program, Failure> {
    // In an ELF header, the machine is at byte 18.
    let arch = match head(&path, 20).map_err(unreadable(name))?[..] {
        [0x7f, b'E', b'L', b'F', .., 0x3e, 0] => "x86_64",
        [0x7f, b'E', b'L', b'F', .., 0xb7, 0] => "aarch64",
        _ => {
            return Err(Failure::refused(format!(
                "{name} is neither a release tarball (.tar.gz) nor a binary for 64-bit Linux"
            )));
        }
    };
    Ok(Program { sha256: sha256(&path).map_err(unreadable(name))?, path, arch })
}

fn head(path: &Path, bytes: u64) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    File::open(path)?.take(bytes).read_to_end(&mut head).map(|_| head)
}

fn sha256(path: &Path) -> io::Result<String> {
    let mut hash = Hashing::new(io::sink());
    if io::copy(&mut File::open(path)?.take(PROGRAM_MAX_BYTES), &mut hash)? == PROGRAM_MAX_BYTES {
        return Err(io::Error::other("the file is too large (2 GiB or more)"));
    }
    Ok(hash.finish().1.trim_start_matches("sha256:").to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arm_program() -> Vec<u8> {
        [&b"\x7fELF"[..], &[0; 14], &[0xb7, 0], b"code"].concat()
    }

    fn tarball(name: &str) -> Vec<u8> {
        let mut archive = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast()));
        let mut header = tar::Header::new_gnu();
        header.set_size(arm_program().len() as u64);
        archive.append_data(&mut header, name, &arm_program()[..]).expect("appends");
        archive.into_inner().expect("ends").finish().expect("ends")
    }

    /// The checksum of the program that an aarch64 host would get, or the error.
    fn load(content: &[u8], checksum_of: Option<&[u8]>) -> String {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("f"), content).expect("writes");
        if let Some(bytes) = checksum_of {
            std::fs::write(dir.path().join("f.sha256"), proto::digest::sha256_hex(bytes) + "  f\n").expect("writes");
        }
        let programs = Programs::load(&ProgramSource { from: vec!["f".into()], sha256: Vec::new() }, dir.path());
        let found = programs.and_then(|programs| {
            assert!(programs.for_host("h", "x86_64").is_err(), "ctl's own file does not stand in for --from");
            Ok(programs.for_host("h", "aarch64")?.sha256)
        });
        found.unwrap_or_else(|failure| failure.message)
    }

    #[test]
    fn a_tarball_counts_only_with_its_checksum() {
        let (good, expected) = (tarball("wherry-1/wherry"), proto::digest::sha256_hex(&arm_program()));
        assert_eq!([load(&good, Some(&good)), load(&arm_program(), None)], [expected.as_str(); 2]);
        assert_eq!(load(&good, None), "there is no f.sha256");
        assert!(load(&good[..good.len() - 1], Some(&good)).starts_with("f is damaged"));
        assert!(load(&tarball("other"), Some(&tarball("other"))).ends_with("contains no `wherry` binary"));
        assert!(load(b"<html>", None).starts_with("f is neither"));
    }

    #[test]
    fn a_missing_architecture_comes_from_the_release_once_and_only_whole() {
        let (dir, good) = (tempfile::tempdir().expect("a directory"), tarball("wherry-1/wherry"));
        let file = dir.path().join(format!("wherry-{}-linux-aarch64.tar.gz", proto::hello::VERSION));
        std::fs::write(file.with_added_extension("sha256"), proto::digest::sha256_hex(&good)).expect("writes");
        let scratch = tempfile::tempdir().expect("a directory");
        let programs = Programs { all: Mutex::default(), release_url: Some(dir.path().display().to_string()), scratch };
        let found = |arch| programs.for_host("h", arch).map_or_else(|failure| failure.message, |found| found.sha256);

        std::fs::write(&file, &good[..good.len() - 1]).expect("writes");
        assert!(found("aarch64").contains("is damaged"));
        std::fs::write(&file, &good).expect("writes");
        assert_eq!(found("aarch64"), proto::digest::sha256_hex(&arm_program()));
        std::fs::remove_file(&file).expect("removes");
        assert_eq!(found("aarch64"), proto::digest::sha256_hex(&arm_program()));
        assert!(found("../riscv64").contains("has no binary for that platform"));
    }
}
