//! Only `proto_model::compat` looks for a phrase in one of our own messages.
//!
//! A phrase is a flag, or a word with a space beside it. The rule sees one that is searched for as a literal, a
//! `format!` or a constant, and a literal after `==` or `!=`. It does not follow variables.

use super::assert_none;
use super::source::{Token, tokens_and_strings, without_tests};
use super::tree::{files, is_test};

const CAUSES: &str = "proto/model/src/compat/causes.rs";
const SEARCHES: &str = "contains starts_with ends_with strip_prefix strip_suffix split rsplit split_once rsplit_once \
                        trim_start_matches trim_end_matches find rfind matches replace replacen";

/// The phrases and constants that are not from our messages, by where they are from.
#[rustfmt::skip]
const FOREIGN: &[&str] = &[
    // Docker, its client, its runtime and its credential helpers.
    "already in progress", "no such container", "no such image", "no such network", "network {} not found",
    "no such volume", "no such exec instance", "bytes remaining", "permission denied", "invalid HTTP",
    "has active endpoints", "cannot exec in a paused container", "NOT_STARTED", "container process: ", "exec: ",
    "not found", ": unknown", "invalid reference format", "Error unpacking", "credentials not found", "client version ",
    // BuildKit and Dockerfiles.
    "failed to prepare extraction snapshot", "does not exist: not found", "context canceled", "exit code: 137",
    "--mount=", "--from", "dockerfile parse error", "unknown ",
    // restic.
    "NO_CONFIG", "NO_BUCKET", "no such file", "does not exist", "LOCKED", "wrong password",
    "wrong password or no key found", " returned error, retrying after ", "restic ", "--no-lock",
    // PostgreSQL's messages in a replay, and its history of timelines.
    "consistent recovery state reached at ", "recovery stopping before ", "no recovery target specified",
    r#"1: half_dropped = \""#,
    // The kernel and firewalls.
    " kB", "some avg10=", "frozen 1", "char: ", "goto ", "### tuple ### ", "target: ACCEPT",
    r#"port="{port}" protocol="{protocol}" accept"#,
    // Shells, tar, setpriv, Git, ssh, clap and the ACME client.
    "sh -c", "export ", "NO_PIPEFAIL", "GNU tar", "Cannot set 'security.capability'", "--pdeathsig", "gitdir: ",
    "ref: ", "ref: refs/heads/", "hostname ", "Usage: ", "API error: ",
    // curl, Git LFS and the forges.
    "returned error: ", "returned error: 30", "<= Recv header: ", "curl: ({code})", "VERSION_LINE", "rate limit",
    // Stack traces in containers' logs.
    "Traceback (most recent call last):", "Caused by: ",
    // Protocols and file formats.
    "HEAD ", "PRI ", "Bearer ", "V1", "PRIVATE KEY", "BEGIN CERTIFICATE", "HEADER", "ANNOTATION",
    // A part of a volume's name in Docker.
    "DELETED",
    // Our programs' arguments, and the level before a line on their stderr.
    "--foreground-daemon", "--bootstrap", "error: ", "  | error: ", "warning: ",
];

/// What is between the quotes, if the token is a literal with a phrase.
fn phrase(token: &str) -> Option<&str> {
    let (text, _) = token.split_once('"')?.1.rsplit_once('"')?;
    let has_word = |part: &str| part.as_bytes().windows(2).any(|pair| pair.iter().all(u8::is_ascii_alphabetic));
    let mut between_values = text.split(['{', '}']).step_by(2);
    ((text.contains(' ') || text.starts_with("--")) && between_values.any(has_word)).then_some(text)
}

/// The names of the constants, each with whether it holds a phrase.
fn constants(tokens: &[Token]) -> Vec<(&str, bool)> {
    let starts = (1..tokens.len()).filter(|at| tokens[at - 1].text == "const" && tokens[*at].text != "fn");
    let has_phrase = |at: usize| tokens[at..].iter().take_while(|t| t.text != ";").any(|t| phrase(&t.text).is_some());
    starts.map(|at| (tokens[at].text.as_str(), has_phrase(at))).collect()
}

/// The phrases that a file looks for, with their lines. `shared` names the constants of all files that hold one.
fn searches<'t>(tokens: &'t [Token], shared: &[&str]) -> Vec<(usize, &'t str)> {
    let own = constants(tokens);
    let holds_phrase = |name: &str| own.iter().find(|one| one.0 == name).map_or(shared.contains(&name), |one| one.1);
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    let found = (0..tokens.len()).filter_map(|at| {
        let is_search = text(at + 1) == "(" && SEARCHES.split(' ').any(|search| search == text(at));
        let is_comparison = matches!((text(at), text(at + 1)), ("=" | "!", "="));
        if !is_search && !is_comparison {
            return None;
        }
        let leads_in = |at: usize| ["&", "format", "!", "(", "Some", "::"].contains(&text(at)) || text(at + 1) == "::";
        let operand = text((at + 2..tokens.len()).find(|at| !leads_in(*at))?);
        let constant = (is_search && holds_phrase(operand)).then_some(operand);
        Some((tokens[at].line, phrase(operand).or(constant)?))
    });
    found.collect()
}

#[test]
fn phrases_are_matched_in_one_module() {
    let product = files(".rs").into_iter().filter(|file| !is_test(&file.path));
    let product = Vec::from_iter(product.map(|file| (file.path, without_tests(&tokens_and_strings(&file.text)))));
    let mut shared = Vec::new();
    for (path, tokens) in &product {
        shared.extend(constants(tokens).into_iter().filter(|one| one.1 || path == CAUSES).map(|one| one.0));
    }
    assert!(shared.contains(&"POST_START"), "the constants of {CAUSES} were not found");
    let (mut broken, mut unused) = (Vec::new(), FOREIGN.to_vec());
    for (path, tokens) in product.iter().filter(|(path, _)| path != CAUSES) {
        for (line, phrase) in searches(tokens, &shared) {
            unused.retain(|listed| *listed != phrase);
            if !FOREIGN.contains(&phrase) {
                broken.push(format!(
                    "{path}:{line}: looks for `{phrase}`: decide by a kind. If a released program sends only this \
                     text, add a function to {CAUSES}; if the text is not ours, list it in FOREIGN"
                ));
            }
        }
    }
    broken.extend(unused.iter().map(|phrase| format!("nothing looks for `{phrase}`: remove it from FOREIGN")));
    assert_none(&broken);
}

#[test]
fn a_search_for_a_phrase_is_noticed() {
    let count = |text: &str| searches(&tokens_and_strings(text), &["GONE"]).len();
    assert_eq!(count("fn f() { a.contains(GONE) || a.starts_with(causes::GONE) }"), 2);
    assert_eq!(count("fn f() { a.contains(OTHER); say(GONE) }"), 0);
    assert_eq!(count(r#"a.contains("--timeout") || a == "is gone" || a.ends_with(&format!("on {b}"))"#), 3);
    assert_eq!(count(r#"const LOST: &str = "is lost"; a.replace(LOST, "")"#), 1);
    assert_eq!(count(r#"a.split(", "); a.starts_with("x-"); a.contains(&format!(" {name}:")); say("is gone")"#), 0);
}
