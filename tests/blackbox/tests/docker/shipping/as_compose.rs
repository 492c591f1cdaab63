//! `ctl build` and the real `docker compose build` put the same files, modes and arguments into an image.
//!
//! Contexts, `.dockerignore` files and `COPY` sources are drawn from seeds. `WHERRY_CONTEXTS` is how many for each
//! engine, and `WHERRY_SEED` the first.

use std::fs;
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::Path;

use rustix::fs::{CWD, FileType, Mode, XattrFlags, mknodat, setxattr};
use serde_json::json;
use tests_blackbox::docker::amount;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::rng::Rng;

const DIRECTORIES: &[&str] = &["a", "b", "a.d", "ü x"];
const FILES: &[&str] = &["x", "ax", "x.log", ".env", "#x", "!x", "[a]", "é+1.log", "X"];
const WILDCARDS: &[&str] = &["*", "*.log", "?", "a*", "[ab]", "[^a]*", "[!a]x", "\\[a\\]", "**.log", "a**", "a[^.]x"];
const MODES: &[u32] = &[0o644, 0o755, 0o444, 0o666, 0o4755, 0o2775, 0o1777];
const VALUES: &[&str] = &["''", "null", "' a=b, ü '", "'$$X'", "'${SET}'", "'${UNSET:-x}'", "7", "true", "\"a\\nb\""];
/// `cap_net_bind_service=ep`.
const CAPABILITY: [u8; 20] = [1, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
const PROXIES: &str = r#"{"proxies": {"default": {"httpProxy": "http://proxy.invalid", "noProxy": "a,b"}}}"#;

const VARIABLES: &str = "DOCKER_CONFIG=$PWD SET=set B=inherited";
/// It cannot read the ignored directory of another user. Compose needs to, if a `!` pattern has a wildcard.
const CTL: &str = "setpriv --bounding-set -dac_override,-dac_read_search ctl";

/// Prints the image's variables and files, without their times, and removes it.
const DESCRIBE: &str = r#"
docker inspect -f '{{json .Config.Env}}' $image
id=$(docker create --network none $image none)
docker export -o image.tar $id
tar -tvvf image.tar --xattrs --xattrs-include='*' --numeric-owner out | tr -s ' ' | sed -E 's/ [0-9-]{10} [0-9:]{5}//'
tar -xOf image.tar out | cksum
{ docker rm $id; docker rmi $image; } >/dev/null
"#;

fn pick<T: Clone>(rng: &mut Rng, of: &[T]) -> T {
    rng.pick(of).expect("there are some").clone()
}

fn draw_path(rng: &mut Rng, wildcards_permille: u64) -> String {
    let mut kinds = vec![DIRECTORIES; rng.range(0, 2) as usize];
    kinds.push(pick(rng, &[DIRECTORIES, FILES]));
    let name = |kind| if rng.chance(wildcards_permille) { pick(rng, WILDCARDS) } else { pick(rng, kind) };
    Vec::from_iter(kinds.into_iter().map(name)).join("/")
}

fn draw_tree(rng: &mut Rng, dir: &Path, depth: u32) -> anyhow::Result<()> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(pick(rng, MODES) | 0o700))?;
    let mut last_file = None;
    for path in FILES.iter().map(|name| dir.join(name)) {
        match (rng.range(0, 19), &last_file) {
            (0 | 1, _) => symlink(pick(rng, &["", "../", "/"]).to_owned() + &draw_path(rng, 0), &path)?,
            (2, _) => mknodat(CWD, &path, pick(rng, &[FileType::Fifo, FileType::Socket]), Mode::RWXU, 0)?,
            (3, Some(other)) => fs::hard_link(other, &path)?,
            (4..=11, _) => {
                fs::write(&path, rng.range(0, 9_999).to_string().repeat(pick(rng, &[0, 1, 2, 3, 20_000])))?;
                lchown(&path, Some(pick(rng, &[0, 1_000])), Some(pick(rng, &[0, 50])))?;
                fs::set_permissions(&path, fs::Permissions::from_mode(pick(rng, MODES)))?;
                if rng.chance(100) {
                    setxattr(&path, "security.capability", &CAPABILITY, XattrFlags::empty())?;
                }
                last_file = Some(path);
            }
            _ => {}
        }
    }
    for name in DIRECTORIES {
        if rng.chance(u64::from(depth) * 500) {
            draw_tree(rng, &dir.join(name), depth - 1)?;
        }
    }
    Ok(())
}

fn draw_ignore_file(rng: &mut Rng) -> String {
    let mut lines = Vec::from_iter((0..pick(rng, &[0, 0, 400])).map(|n| format!("filler-{n}")));
    for _ in 0..rng.range(0, 10) {
        let (sign, start) =
            (pick(rng, &["", "", " ", "!", "! "]), pick(rng, &["", "", "**/", "**/", "/", "./", "../"]));
        let path = draw_path(rng, 400);
        // Docker's client overlooks an exception that ends in `/*/**`, unless another has a wildcard.
        let end = if path.ends_with('*') { "" } else { pick(rng, &["", "", "/", "/**", " \r"]) };
        lines.push(format!("{sign}{start}{path}{end}"));
    }
    lines.join("\n") + "\nlocked\n"
}

/// Returns the files that a failure is explained by.
fn draw_project(rng: &mut Rng, dir: &Path) -> anyhow::Result<String> {
    draw_tree(rng, &dir.join("context"), 2)?;
    rustix::fs::mkdir(dir.join("context/locked"), Mode::RWXU)?;
    lchown(dir.join("context/locked"), Some(999), None)?;
    let mut recipe = "FROM scratch\nWORKDIR /out\n".to_owned();
    for name in ["A", "B", "C", "http_proxy", "HTTP_PROXY", "NO_PROXY"] {
        recipe += &format!("ARG {name}=default\nENV is_{name}=${name}\n");
    }
    for (n, source) in pick(rng, &[&["."][..], &["."], &["."], &["a", "b/*"], &["*.log", "ü*/?"]]).iter().enumerate() {
        recipe += &format!("COPY {}\n", json!([source, format!("{n}/")]));
    }
    let args = ["A", "B", "NO_PROXY"].map(|name| format!("{name}: {}", pick(rng, VALUES))).join(", ");
    let [recipe_name, ignore_name] = pick(
        rng,
        &[["Dockerfile", ".dockerignore"], ["Dockerfile", "Dockerfile.dockerignore"], ["dockerfile", ".dockerignore"]],
    );
    let files = [
        (
            "../compose.yaml",
            format!("services: {{app: {{build: {{context: context, no_cache: true, args: {{{args}}}}}}}}}"),
        ),
        ("../config.json", PROXIES.to_owned()),
        (recipe_name, recipe),
        (ignore_name, draw_ignore_file(rng)),
    ];
    files.iter().try_for_each(|(name, text)| fs::write(dir.join("context").join(name), text))?;
    let lines = files.iter().flat_map(|(name, text)| [*name].into_iter().chain(text.lines()));
    Ok(Vec::from_iter(lines.filter(|line| !line.starts_with("filler"))).join("\n"))
}

fn compare(kind: EngineKind, first_seed: u64) {
    let host = Host::alone(kind);
    let (first, count) = (amount("WHERRY_SEED", first_seed), amount("WHERRY_CONTEXTS", 6));
    let (mut compared, mut differences) = (0, Vec::new());
    for seed in first..first + count {
        let files = draw_project(&mut Rng::new(seed), &host.engine.beside().join(format!("p{seed}")));
        let files = files.expect("a writable directory");
        let [theirs, ours] = ["docker-compose", CTL].map(|program| {
            host.sh(&format!("cd p{seed}; image=p{seed}-app; {VARIABLES} {program} build >&2; {DESCRIBE}"))
        });
        host.ok(&format!("rm -r p{seed}; docker builder prune --all --force"));
        assert!(theirs.err.contains("load build definition"), "Compose did not use BuildKit: {theirs:?}");
        // A source may be ignored, or a link to nothing.
        if theirs.exit != 0 {
            println!("seed {seed}: Compose fails: {}", theirs.err.trim().lines().last().unwrap_or_default());
            continue;
        }
        compared += 1;
        if ours.out != theirs.out {
            let only = |one: &str, other: &str| {
                Vec::from_iter(one.lines().filter(|line| other.lines().all(|its| its != *line)).take(10)).join("\n")
            };
            let (missing, extra) = (only(&theirs.out, &ours.out), only(&ours.out, &theirs.out));
            differences.push(format!("seed {seed}\n{files}\n{}only Compose:\n{missing}\nonly ctl:\n{extra}", ours.err));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
    assert!(compared * 2 >= count, "Compose built only {compared} of {count}");
    println!("{compared} images are the same");
}

#[test]
fn with_the_installed_docker() {
    compare(EngineKind::Installed, 0);
}

#[test]
fn with_the_containerd_store() {
    compare(EngineKind::Containerd, 1_000_000);
}
