//! What the tests of the engines must reach: every limit, and every enum of changes that a command can carry.

use super::assert_none;
use super::source::{Token, tokens, without_tests};
use super::tree::{File, files, is_test};

pub const ENGINES: [&str; 3] = ["orchestrator/engine/src/", "orchestrator/explain/src/", "agent/engine/src/"];
const VARIANTS: &str = "tests/simulator/src/sim/commands/variants.rs";

/// A limit's name in a file.
struct Mention<'a> {
    file: &'a str,
    line: usize,
    name: String,
    /// The module in `module::NAME`.
    module: Option<String>,
    is_definition: bool,
}

fn mentions<'a>(file: &'a File, tokens: &[Token]) -> Vec<Mention<'a>> {
    let is_limit =
        |word: &str| ["_MAX", "_KEPT"].iter().any(|part| word.contains(part)) && !word.contains(char::is_lowercase);
    let before = |at: usize, by: usize| at.checked_sub(by).map_or("", |at| tokens[at].text.as_str());
    let limits = tokens.iter().enumerate().filter(|(_, token)| is_limit(&token.text));
    let mention = |(at, token): (usize, &Token)| Mention {
        file: &file.path,
        line: token.line,
        name: token.text.clone(),
        module: (before(at, 1) == "::").then(|| before(at, 2).to_owned()),
        is_definition: before(at, 1) == "const",
    };
    limits.map(mention).collect()
}

/// Only the engines' own tests and those under `tests/` count, because other crates have limits of the same names.
fn untested(files: &[File]) -> Vec<String> {
    let (mut in_code, mut in_tests) = (Vec::new(), Vec::new());
    for file in
        files.iter().filter(|file| ENGINES.iter().chain(&["tests/tests/"]).any(|start| file.path.starts_with(start)))
    {
        let all = tokens(&file.text);
        let code = if is_test(&file.path) { Vec::new() } else { mentions(file, &without_tests(&all)) };
        let is_of_test = |one: &Mention<'_>| !one.is_definition && code.iter().all(|other| other.line != one.line);
        in_tests.extend(mentions(file, &all).into_iter().filter(is_of_test));
        in_code.extend(code);
    }
    let mut broken = Vec::new();
    for (at, limit) in in_code.iter().enumerate() {
        let namesakes = || in_code.iter().enumerate().filter(|(_, other)| other.name == limit.name);
        let definitions = namesakes().filter(|(_, other)| other.is_definition).count();
        // A limit is reported where it is defined, or at its first use if another crate defines it.
        let is_place = limit.is_definition || definitions == 0 && namesakes().all(|(other, _)| other >= at);
        let is_used = namesakes().any(|(_, other)| !other.is_definition);
        let is_in = |module: &String| limit.file.split(['/', '.']).any(|part| part == module);
        let names_it = |test: &Mention<'_>| {
            test.name == limit.name
                && (definitions < 2 || test.file == limit.file || test.module.as_ref().is_some_and(is_in))
        };
        if is_place && is_used && !in_tests.iter().any(names_it) {
            let how = if definitions < 2 { "" } else { ", and write its module before it" };
            let Mention { file, line, name, .. } = limit;
            broken
                .push(format!("{file}:{line}: no test names `{name}`: cross it in tests/tests/simulation/limits{how}"));
        }
    }
    broken
}

#[test]
fn every_limit_of_the_engines_is_named_by_a_test() {
    assert_none(&untested(&files(".rs")));
}

#[test]
fn a_limit_without_a_test_is_noticed() {
    let count = |code: &[(&str, &str)], test: &str| {
        let engine = code.iter().map(|(name, text)| (format!("{}{name}", ENGINES[0]), *text));
        let all = engine.chain([("tests/tests/simulation/a.rs".to_owned(), test)]);
        untested(&Vec::from_iter(all.map(|(path, text)| File { path, text: text.to_owned() }))).len()
    };
    let (own, shared) = ("const A_MAX: u8 = 1;\nfn f() { A_MAX }\n", "use limits::B_KEPT;\nfn f() { B_KEPT }");
    assert_eq!(count(&[("a.rs", own), ("b.rs", shared)], "// A_MAX\nconst B_KEPT: u8 = 1;"), 2);
    assert_eq!(count(&[("a.rs", own), ("b.rs", shared)], "fn t() { A_MAX + B_KEPT }"), 0);
    assert_eq!(count(&[("a.rs", &format!("{own}#[cfg(test)]\nmod tests {{ fn t() {{ A_MAX }} }}"))], ""), 0);
    assert_eq!(count(&[("a.rs", own), ("b/mod.rs", own)], "fn t() { A_MAX }"), 2);
    assert_eq!(count(&[("a.rs", own), ("b/mod.rs", own)], "fn t() { b::A_MAX }"), 1);
}

/// The enums that a file declares whose names say that they are part of a command.
fn enums_of_changes(text: &str) -> Vec<String> {
    let tokens = tokens(text);
    let declared = tokens.windows(2).filter(|pair| pair[0].text == "enum").map(|pair| pair[1].text.clone());
    declared.filter(|name| ["Command", "Change", "Step", "Action"].iter().any(|end| name.ends_with(end))).collect()
}

/// The simulator asks serde for the variants of an enum, but has a list of the enums.
#[test]
fn the_simulator_lists_every_enum_of_changes() {
    let all = files(".rs");
    let listed = &all.iter().find(|file| file.path == VARIANTS).expect("the simulator has it").text;
    let is_of_log = |file: &&File| {
        ["model/", "command.rs", "plan.rs"].iter().any(|part| file.path.starts_with(&format!("{}{part}", ENGINES[0])))
    };
    let enums = Vec::from_iter(all.iter().filter(is_of_log).flat_map(|file| enums_of_changes(&file.text)));
    assert!(enums.len() > 12, "only {enums:?} were found");
    let missing = enums.iter().filter(|name| !listed.contains(&format!("all_of::<{name}>")));
    assert_none(&Vec::from_iter(
        missing.map(|name| format!("{VARIANTS}: list `{name}`, and make up each of its variants")),
    ));
}
