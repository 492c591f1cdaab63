//! What the crates depend on: nothing unused, nothing under a licence that we cannot ship, and the layers of the crates.

use std::collections::BTreeSet;
use std::process::Command;

use super::assert_none;
use super::source::tokens;
use super::tree::{File, files, root};

/// Licences that allow handing out one static program under Apache-2.0.
const LICENCES: [&str; 13] = [
    "0BSD",
    "Apache-2.0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "BSL-1.0",
    "CC0-1.0",
    "ISC",
    "MIT",
    "MIT-0",
    "MPL-2.0",
    "Unicode-3.0",
    "WTFPL",
    "Zlib",
];

/// Dependencies that are used without being named: by generated code, or because their library has another name.
const UNNAMED: [(&str, &str); 2] = [("proto/", "tonic-prost"), ("agent/gateway/", "md-5")];

/// The lines of `cargo tree ARGUMENTS`, each package once.
fn tree(arguments: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["tree", "--locked", "--edges=normal", "--prefix=none"]).args(arguments.split(' '));
    let output = cargo.current_dir(root()).output().expect("cargo runs this test");
    assert!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).filter(|line| !line.is_empty()).collect()
}

fn is_allowed(licence: &str) -> bool {
    let expression = spdx::Expression::parse_mode(licence, spdx::ParseMode::LAX);
    expression.is_ok_and(|e| e.evaluate(|needed| needed.license.id().is_some_and(|id| LICENCES.contains(&id.name))))
}

#[test]
fn every_licence_allows_shipping() {
    let packages = tree("--workspace --exclude=tests* --format={p}|{l}");
    assert!(packages.len() > 100, "cargo tree showed only {} packages", packages.len());
    let refused = packages.iter().filter(|line| !line.split_once('|').is_some_and(|(_, licence)| is_allowed(licence)));
    let remedy = "choose another crate, or read the licence and add it to LICENCES";
    assert_none(&refused.map(|line| format!("{line}: {remedy}")).collect::<Vec<_>>());
}

#[test]
fn a_licence_that_forbids_shipping_is_noticed() {
    assert!(is_allowed("MIT OR GPL-3.0-only") && is_allowed("MIT/Apache-2.0"));
    assert!(!is_allowed("MIT AND GPL-3.0-only") && !is_allowed(""));
}

#[test]
fn the_lower_crates_know_no_runtime_and_the_client_needs_no_server() {
    let acting = ["tokio", "tonic", "prost", "rustls", "tracing"];
    let of_hosts = [
        "agent",
        "agent-dataplane",
        "agent-engine",
        "gateway",
        "orchestrator",
        "orchestrator-engine",
        "orchestrator-raft",
        "netlink-packet-core",
    ];
    for (arguments, absent) in [
        ("-p proto-model -p compose -p orchestrator-explain -p agent-engine", &acting[..]),
        ("-p gateway", &["tonic", "bollard"]),
        ("-p agent-dataplane", &["bollard", "agent"]),
        ("-p tests-blackbox --edges=dev", &["agent", "cli-ctl", "orchestrator-engine"]),
        ("-p cli-ctl", &of_hosts[..]),
        ("-p cli --target=aarch64-apple-darwin", &of_hosts[..]),
        ("-p cli --target=x86_64-pc-windows-msvc", &of_hosts[..]),
    ] {
        let packages = tree(arguments);
        let names: BTreeSet<&str> = packages.iter().filter_map(|line| line.split(' ').next()).collect();
        assert!(names.contains("serde"), "cargo tree {arguments} showed {names:?}");
        let found: Vec<&&str> = absent.iter().filter(|name| names.contains(**name)).collect();
        assert!(found.is_empty(), "`cargo tree {arguments}` has {found:?}: add `--invert NAME` to see who brings it");
    }
}

#[test]
fn the_programs_are_built_without_test_doubles() {
    let packages = tree("-p cli --format={p}|{f}");
    let own = packages.iter().filter(|line| line.contains(&*root().to_string_lossy()));
    let features: BTreeSet<&str> = own.filter_map(|line| Some(line.rsplit_once('|')?.1)).collect();
    assert_eq!(features, [""].into(), "the features of our own crates are for tests only");
}

/// The names in all `dependencies` tables of a manifest.
fn declared(manifest: &str) -> impl Iterator<Item = &str> {
    let tables = manifest.split("\n[").filter_map(|table| table.split_once("]\n"));
    let lines = tables.filter(|(name, _)| name.ends_with("dependencies")).flat_map(|(_, body)| body.lines());
    lines.filter_map(|line| line.split(['.', ' ']).next()).filter(|name| name.starts_with(char::is_alphabetic))
}

/// The dependencies of a package that none of its own files names.
fn unused(manifest: &File, sources: &[File]) -> Vec<String> {
    let directory = manifest.path.trim_end_matches("Cargo.toml");
    let is_own = |file: &&File| {
        let inside = file.path.strip_prefix(directory).unwrap_or_default();
        ["src/", "tests/", "examples/", "build.rs"].iter().any(|place| inside.starts_with(place))
    };
    let mut named = BTreeSet::new();
    for file in sources.iter().filter(is_own) {
        for words in tokens(&file.text).windows(3) {
            // `name::`, but not `other::name::`; or `use name`.
            if words[0].text == "use" || words[2].text == "::" && words[0].text != "::" {
                named.insert(words[1].text.replace('_', "-"));
            }
        }
    }
    let is_used = |name: &str| named.contains(&name.replace('_', "-")) || UNNAMED.contains(&(directory, name));
    let unused = declared(&manifest.text).filter(|name| !is_used(name));
    unused.map(|name| format!("{}: nothing uses `{name}`: remove it", manifest.path)).collect()
}

#[test]
fn every_dependency_is_used() {
    let (manifests, sources) = (files("Cargo.toml"), files(".rs"));
    let mut broken: Vec<String> = manifests.iter().flat_map(|manifest| unused(manifest, &sources)).collect();
    let inherited: BTreeSet<&str> = manifests.iter().flat_map(|manifest| declared(&manifest.text)).collect();
    let workspace = std::fs::read_to_string(root().join("Cargo.toml")).expect("the workspace has a manifest");
    assert!(declared(&workspace).count() > 50, "the workspace's dependencies were not found");
    let spare = declared(&workspace).filter(|name| !inherited.contains(name));
    broken.extend(spare.map(|name| format!("Cargo.toml: no package has `{name}`: remove it")));
    assert_none(&broken);
}

#[test]
fn an_unused_dependency_is_noticed() {
    let file = |path: &str, text: &str| File { path: path.to_owned(), text: text.to_owned() };
    let manifest =
        "[package]\nname = \"a\"\n[dependencies]\n# Why.\none-two.workspace = true\n[dev-dependencies]\ntime = \"1\"\n";
    let sources =
        [file("a/src/lib.rs", "use one_two::A; use std::time::B;"), file("a/inner/src/lib.rs", "use time::C;")];
    assert_eq!(unused(&file("a/Cargo.toml", manifest), &sources), ["a/Cargo.toml: nothing uses `time`: remove it"]);
}
