//! Who may import whom.

use super::assert_none;
use super::source::{Path, paths, tokens, without_tests};
use super::tree::{File, files, is_test};

/// What an engine may take from the standard library: a module, or one name of it.
const STD_OF_ENGINES: &[&[&str]] = &[
    &["collections"],
    &["fmt"],
    &["sync", "Arc"],
    &["net", "IpAddr"],
    &["net", "Ipv4Addr"],
    &["net", "Ipv6Addr"],
    &["mem"],
    &["ops"],
    &["cmp"],
    &["iter"],
    &["str"],
    &["num"],
    &["borrow"],
    &["convert"],
];

/// Hash order is not the same twice.
const UNORDERED: [&str; 4] = ["HashMap", "HashSet", "RandomState", "DefaultHasher"];

/// Words on a terminal are I/O.
const PRINTING: [&str; 5] = ["println", "eprintln", "print", "eprint", "dbg"];

/// The files of a directory's modules that only tests compile: those below `#[cfg(test)]` or the like in its `lib.rs`.
fn test_only(lib: &File) -> Vec<String> {
    let directory = lib.path.trim_end_matches("lib.rs");
    let lines: Vec<&str> = lib.text.lines().map(str::trim).collect();
    let pairs = lines.windows(2).filter(|w| w[0].starts_with("#[cfg") && w[0].contains("test"));
    let modules = pairs.filter_map(|w| w[1].strip_suffix(';')?.rsplit(' ').next());
    modules.map(|module| format!("{directory}{module}.rs")).collect()
}

/// What a file of an engine names and must not.
fn check_engine(file: &File) -> Vec<String> {
    let mut broken = Vec::new();
    for path in paths(&file.text) {
        if let Some(remedy) = engine_must_not(&path) {
            let name = path.segments.join("::");
            broken.push(format!("{}:{}: an engine names `{name}`: {remedy}", file.path, path.line));
        }
    }
    for pair in tokens(&file.text).windows(2) {
        let word = pair[0].text.as_str();
        if UNORDERED.contains(&word) {
            broken.push(format!(
                "{}:{}: `{word}` in an engine: take BTreeMap, BTreeSet or imbl::OrdMap",
                file.path, pair[0].line
            ));
        }
        if PRINTING.contains(&word) && pair[1].text == "!" {
            broken.push(format!(
                "{}:{}: `{word}!` in an engine: return it as an outcome or a reason",
                file.path, pair[0].line
            ));
        }
    }
    broken
}

fn engine_must_not(path: &Path) -> Option<&'static str> {
    let rest: Vec<&str> = path.segments.iter().skip(1).map(String::as_str).collect();
    match path.first() {
        "std" | "core" | "alloc" => {
            let allowed = STD_OF_ENGINES.iter().any(|a| rest.starts_with(a));
            (!allowed).then_some("time, files, sockets, environment and threads are arguments here: take proto_model::revision::Time, or let the caller do it")
        }
        "proto" => Some("take the plain types of proto_model; the APIs convert messages, by proto::convert"),
        "proto_model" => rest.first().is_none_or(|module| *module == "*").then_some("name what you take from it"),
        _ => None,
    }
}

/// A name that only some places may use.
#[derive(Debug)]
struct Restriction {
    /// The path that is restricted.
    name: &'static [&'static str],
    /// Where the rule holds: files whose path begins so.
    within: &'static str,
    /// Files whose path begins so may use it.
    may: &'static [&'static str],
    /// What to do instead.
    instead: &'static str,
}

const RESTRICTIONS: &[Restriction] = &[
    Restriction {
        name: &["redb"],
        within: "",
        may: &["orchestrator/raft/src/log_store/mod.rs"],
        instead: "go through raft's log store, the only file that opens the database",
    },
    Restriction {
        name: &["sled"],
        within: "",
        may: &["agent/src/history/store.rs"],
        instead: "sled does not survive power cuts: it holds only a node's history, which may be lost",
    },
    Restriction {
        name: &["openraft"],
        within: "",
        may: &["orchestrator/raft/src/"],
        instead: "propose through orchestrator::raft::RaftHandle",
    },
    Restriction {
        name: &["bollard"],
        within: "",
        may: &["agent/src/runtime/docker/", "agent/src/runtime/translate/"],
        instead: "use the trait agent::runtime::ContainerRuntime",
    },
    Restriction {
        name: &["orchestrator"],
        within: "cli/",
        may: &["cli/src/bin/wherry/"],
        instead: "speak with the server through cli_ctl::client; only `wherry` holds one",
    },
    Restriction {
        name: &["agent"],
        within: "cli/",
        may: &["cli/src/bin/wherry/"],
        instead: "speak with the server through cli_ctl::client; only `wherry` holds an agent",
    },
    Restriction {
        name: &["agent_dataplane"],
        within: "cli/",
        may: &["cli/src/bin/wherry/"],
        instead: "speak with the server through cli_ctl::client; only `wherry` holds a data plane",
    },
    Restriction {
        name: &["orchestrator", "server"],
        within: "",
        may: &["orchestrator/src/program.rs", "cli/src/bin/wherry/"],
        instead: "`server` is the composition root: take what you need as an argument",
    },
    Restriction {
        name: &["crate", "server"],
        within: "orchestrator/src/",
        may: &["orchestrator/src/program.rs"],
        instead: "`server` is the composition root: take what you need as an argument",
    },
    Restriction {
        name: &["crate", "dispatcher"],
        within: "orchestrator/src/api/",
        may: &[],
        instead: "the two APIs do not know each other: share through `switchboard` or State",
    },
    Restriction {
        name: &["crate", "api"],
        within: "orchestrator/src/dispatcher/",
        may: &[],
        instead: "the two APIs do not know each other: share through `switchboard` or State",
    },
];

/// `super::super::api` from `dispatcher/x.rs` is `crate::api`: compared by its first word that is not `super`.
fn leads_to(path: &Path, name: &[&str]) -> bool {
    match name {
        ["crate", module] if path.first() == "super" => {
            path.segments.iter().find(|w| *w != "super").is_some_and(|w| w == module)
        }
        _ => path.starts_with(name),
    }
}

/// The restrictions that a file of the product breaks.
fn check_restrictions(file: &File) -> Vec<String> {
    let rules = RESTRICTIONS.iter().filter(|f| file.path.starts_with(f.within));
    let closed: Vec<&Restriction> = rules.filter(|f| !f.may.iter().any(|m| file.path.starts_with(m))).collect();
    let mut broken = Vec::new();
    for path in paths(&file.text) {
        for rule in closed.iter().filter(|f| leads_to(&path, f.name)) {
            let name = path.segments.join("::");
            broken.push(format!("{}:{}: `{name}` is not for this file: {}", file.path, path.line, rule.instead));
        }
    }
    broken
}

/// Cargo sees to it that they name no crate that acts; this, that they take nothing of the kind from std.
#[test]
fn engines_take_nothing_that_acts() {
    let mut broken = Vec::new();
    for engine in super::engines::ENGINES {
        let mut of_engine: Vec<File> = files(".rs").into_iter().filter(|f| f.path.starts_with(engine)).collect();
        let tests: Vec<String> = of_engine.iter().filter(|f| f.path.ends_with("/lib.rs")).flat_map(test_only).collect();
        of_engine.retain(|f| !tests.contains(&f.path));
        assert!(of_engine.len() > 8, "{engine} has only {} files", of_engine.len());
        broken.extend(of_engine.iter().flat_map(check_engine));
    }
    assert_none(&broken);
}

/// Whether the text takes `&mut State`, or adds methods to State.
fn may_write_state(text: &str) -> bool {
    let tokens = without_tests(&tokens(text));
    let words = Vec::from_iter(
        tokens.iter().map(|t| t.text.as_str()).filter(|w| !["crate", "super", "state", "::"].contains(w)),
    );
    words.windows(2).any(|pair| ["mut", "impl"].contains(&pair[0]) && pair[1] == "State")
}

#[test]
fn a_second_writer_of_state_is_noticed() {
    for text in ["fn f(s: &mut State) {}", "fn f(s: &mut crate::state::State) {}", "impl State { fn f(&mut self) {} }"]
    {
        assert!(may_write_state(text), "{text}");
    }
    assert!(!may_write_state("fn f(s: &State, d: &mut Draft) {}\n#[cfg(test)]\nfn g(s: &mut State) {}"));
}

/// State's tables are visible in the whole engine, so the compiler alone would let any module write them.
#[test]
fn only_apply_writes_state() {
    let engine = "orchestrator/engine/src/";
    let writers = files(".rs")
        .into_iter()
        .filter(|f| f.path.starts_with(engine) && !is_test(&f.path) && may_write_state(&f.text));
    let (inside, outside): (Vec<File>, Vec<File>) =
        writers.partition(|f| ["apply/", "state/"].iter().any(|module| f.path[engine.len()..].starts_with(module)));
    assert!(inside.len() > 10, "only {} writers were found", inside.len());
    assert_none(&Vec::from_iter(outside.iter().map(|f| format!("{}: can write State: propose a command", f.path))));
}

#[test]
fn each_room_keeps_its_crates_and_its_neighbours() {
    let product: Vec<File> = files(".rs").into_iter().filter(|f| !is_test(&f.path)).collect();
    for rule in RESTRICTIONS {
        for place in rule.may {
            assert!(
                product.iter().any(|f| f.path.starts_with(place)),
                "{place} of the rules is no file: correct the rule"
            );
        }
    }
    assert_none(&product.iter().flat_map(check_restrictions).collect::<Vec<_>>());
}

// === The rules, each broken once ===

fn snippet(path: &str, text: &str) -> File {
    File { path: path.to_owned(), text: text.to_owned() }
}

#[test]
fn an_engine_that_acts_is_noticed() {
    let lib = snippet("a/src/lib.rs", "mod diff;\n#[cfg(any(test, feature = \"world\"))]\npub mod world;\nmod plan;\n");
    assert_eq!(test_only(&lib), ["a/src/world.rs"]);
    let broken = |text: &str| check_engine(&snippet("orchestrator/engine/src/x.rs", text)).len();
    for bad in [
        "use std::time::Instant;",
        "use std::{fmt, fs};",
        "use std::net::{IpAddr, TcpStream};",
        "use std as s;",
        "fn f() { std::env::var(\"A\"); }",
        "fn f() { std::thread::spawn(g); }",
        "fn f() { std::process::exit(1); }",
        "use std::sync::Mutex;",
        "use std::collections::HashMap;",
        "use imbl::HashSet;",
        "use proto::v1;",
        "use proto::convert::wire;",
        "use proto::*;",
        "use proto_model::*;",
        "fn f() { eprintln!(\"a\"); }",
    ] {
        assert_eq!(broken(bad), 1, "{bad}");
    }
    for good in [
        "use std::collections::{BTreeMap, BTreeSet};\nuse std::net::IpAddr;",
        "use serde::{Deserialize, Serialize};\nuse imbl::OrdMap;\nuse proto_model::spec::ServiceSpec;",
        "use crate::state::State;\nuse super::super::plan;",
        "// std::time::Instant\nconst A: &str = \"std::fs\";\nfn f(t: Time) { u64::from(1); t.raft(); }",
    ] {
        assert_eq!(broken(good), 0, "{good}");
    }
}

#[test]
fn a_climbed_fence_is_noticed() {
    for (path, text) in [
        ("orchestrator/raft/src/codec.rs", "use redb::Database;"),
        ("orchestrator/raft/src/log_store/mod.rs", "use sled::Db;"),
        ("orchestrator/src/leader/mod.rs", "fn f(r: openraft::Raft<T>) {}"),
        ("agent/src/worker/mod.rs", "use bollard::{Docker};"),
        ("cli/ctl/src/command/apply.rs", "use orchestrator::engine::State;"),
        ("cli/ctl/src/command/logs.rs", "fn f() { agent::run(); }"),
        ("agent/src/node.rs", "use orchestrator::server;"),
        ("orchestrator/src/leader/mod.rs", "use super::server::Running;"),
        ("orchestrator/src/api/words.rs", "use crate::dispatcher::Sessions;"),
        ("orchestrator/src/dispatcher/session.rs", "use super::super::api::words;"),
    ] {
        let broken = check_restrictions(&snippet(path, text));
        assert_eq!(broken.len(), 1, "{path}: {text}: {broken:?}");
        assert!(broken[0].starts_with(&format!("{path}:1: `")), "{broken:?}");
    }
    for (path, text) in [
        ("orchestrator/raft/src/log_store/mod.rs", "use redb::Database;\nuse openraft::storage;"),
        ("agent/src/runtime/docker/exec.rs", "use bollard::Docker;"),
        ("cli/src/bin/wherry/dev_cluster.rs", "use orchestrator::server::start;\nfn f() { agent::run(); }"),
        ("agent/dataplane/src/dns/tcp.rs", "use super::server::Shared;"),
    ] {
        assert_eq!(check_restrictions(&snippet(path, text)), [""; 0], "{path}: {text}");
    }
}
