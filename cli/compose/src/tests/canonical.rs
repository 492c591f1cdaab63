//! `ctl config`: what comes out is the same project again, and the same file.

use std::path::{Path, PathBuf};

use super::super::{Disk, Input, LoadOptions, Sources, config, load};
use super::{World, shown, world};

fn options(input: Input, working_dir: &Path) -> LoadOptions {
    LoadOptions {
        inputs: vec![input],
        profiles: Vec::new(),
        project_name: None,
        env: world().env,
        working_dir: working_dir.to_owned(),
    }
}

/// Files that manifests of `fixtures/keys` name.
fn files() -> World {
    world()
        .env("PASSWORD", "pa$word")
        .file("web.txt", "content")
        .file("web.labels", "tier=front\n")
        .file("base.yaml", "services:\n  base:\n    image: base:1\n    environment: {FROM: base.yaml}\n")
        .file("parts/db.yaml", "services:\n  db:\n    image: db:${TAG:-1}\n    volumes: [\"./data:/data\"]\n")
        .file("parts/cache.yaml", "services:\n  cache:\n    image: cache:1\n")
        .file("parts/tag.env", "TAG=16\n")
}

fn paths(below: &str, is_wanted: fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut left = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join(below)];
    while let Some(dir) = left.pop() {
        for entry in std::fs::read_dir(dir).expect("a directory") {
            let path = entry.expect("readable").path();
            if path.is_dir() {
                left.push(path);
            } else if is_wanted(&path) {
                found.push(path);
            }
        }
    }
    found.sort();
    assert!(!found.is_empty(), "{below}");
    found
}

/// Whether a manifest is accepted; if so, its canonical form must mean the same.
fn is_the_same_again(options: &LoadOptions, sources: &dyn Sources, what: &Path) -> bool {
    let printed = config(options, sources, true).map(|config| config.document.to_yaml());
    let Ok(first) = load(options, sources) else { return false };
    let printed = printed.unwrap_or_else(|problems| panic!("{}: {}", what.display(), shown(&problems)));
    let again = LoadOptions {
        inputs: vec![Input::Text { name: "-".into(), bytes: printed.clone().into() }],
        ..options.clone()
    };
    let second = load(&again, sources).unwrap_or_else(|p| panic!("{}: {}\n{printed}", what.display(), shown(&p)));
    assert_eq!(second.spec, first.spec, "{}\n{printed}", what.display());
    assert_eq!((&second.builds, &second.blobs), (&first.builds, &first.blobs), "{}\n{printed}", what.display());
    let twice = config(&again, sources, true).map(|config| config.document.to_yaml());
    assert_eq!(twice.expect("it was read before"), printed, "{}", what.display());
    true
}

#[test]
fn every_example_and_every_key_means_the_same_again() {
    let mut accepted = 0;
    for path in paths("../fixtures/keys", |path| path.extension().is_some_and(|e| e == "yaml")) {
        let bytes = std::fs::read(&path).expect("readable");
        let files = files();
        let options = LoadOptions {
            env: files.env.clone(),
            ..options(Input::Text { name: "-".into(), bytes }, Path::new("/home/me/shop"))
        };
        accepted += usize::from(is_the_same_again(&options, &files, &path));
    }
    assert!(accepted > 150, "only {accepted} of the keys' manifests were accepted");
    for path in paths("../../examples", |path| path.ends_with("compose.yaml")) {
        let dir = path.parent().expect("it is in a directory");
        // The example of Django takes its secrets from variables.
        let env = world().env("DB_PASSWORD", "password").env("SECRET_KEY", "key").env;
        let options = LoadOptions { env, ..options(Input::File("compose.yaml".into()), dir) };
        assert!(is_the_same_again(&options, &Disk, &path), "{}", path.display());
    }
}

/// The transcript: a title after `###`, a manifest, `>>>`, what is printed. `WHERRY_UPDATE_EXPECT=1 cargo test -p compose canonical` writes
/// what is printed now; read the difference before committing it.
const TRANSCRIPT: &str = include_str!("canonical.txt");

fn printed(manifest: &str, interpolates: bool) -> String {
    let input = Input::Text { name: "-".into(), bytes: manifest.into() };
    let config = config(&options(input, Path::new("/home/me/shop")), &files(), interpolates);
    config.map(|config| config.document.to_yaml()).unwrap_or_else(|problems| shown(&problems))
}

#[test]
fn every_form_is_written_out_in_its_long_one() {
    let mut now = String::new();
    for case in TRANSCRIPT.split("### ").skip(1) {
        let (title, rest) = case.split_once('\n').expect("a title");
        let (manifest, _) = rest.split_once(">>>\n").expect("a manifest and an answer");
        let got = printed(manifest, !title.contains("--no-interpolate"));
        now.push_str(&format!("### {title}\n{manifest}>>>\n{got}\n"));
    }
    if std::env::var_os("WHERRY_UPDATE_EXPECT").is_some() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/canonical.txt");
        std::fs::write(path, now).expect("writable");
        return;
    }
    assert_eq!(now, TRANSCRIPT);
}
