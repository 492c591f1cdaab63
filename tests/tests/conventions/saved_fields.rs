//! What a node saves stays readable for the version that `wherry cluster upgrade --undo` returns to.
//!
//! That version refuses a file with an unknown field or variant. The fixture lists those that it knows. A release that
//! becomes the way back writes its own with `WHERRY_UPDATE_EXPECT=1`, after the old one has been deleted. The variants
//! of an enum that a macro defines, such as `Permission`, are not seen.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::{tokens, without_tests};
use crate::{assert_none, tree};

const KNOWN: &str = "tests/fixtures/saved-fields-668068f6.txt";
const LATER_FIELDS: &str = "agent/src/later_fields.rs";
/// The contents of the files, and the folders that define their types.
const SAVED: [&str; 6] = ["AssignmentSet", "EndpointTable", "Memory", "NetworkPlan", "StoredIdentity", "Manifest"];
const FOLDERS: [&str; 5] =
    ["proto/model/", "proto/route/", "proto/src/peer/", "agent/engine/", "agent/dataplane/src/network/"];
/// The other new members, each with the reason why the earlier version never meets it.
const HARMLESS: [(&str, &str); 1] = [("Manifest.inputs", "only the servers' manifests have it")];

/// By the name of each type that is deserialized: its fields and variants, each with the words that follow it.
type Types = BTreeMap<String, Vec<(String, Vec<String>)>>;

fn add_types(text: &str, types: &mut Types) {
    let all = without_tests(&tokens(text));
    let words = Vec::from_iter(all.iter().map(|token| token.text.as_str()));
    for at in (0..words.len()).filter(|at| ["struct", "enum"].contains(&words[*at])) {
        let mut attributes = words[..at].iter().rev().take_while(|word| !["}", ";"].contains(word));
        if words[at + 1] == "$" || !attributes.any(|word| *word == "Deserialize") {
            continue;
        }
        let (name, members) = (words[at + 1], types.entry(words[at + 1].to_owned()).or_default());
        let (mut depth, mut is_skipped, mut variant) = (0, false, String::new());
        members.push((name.to_owned(), Vec::new()));
        for around in words[at + 1..].windows(3) {
            let &[before, word, after] = around else { break };
            match word {
                "{" | "(" | "[" => depth += 1,
                "}" | ";" if depth == usize::from(word == "}") => break,
                "}" | ")" | "]" => depth -= 1,
                "skip" if before == "(" => is_skipped = true,
                _ if after == ":" && std::mem::take(&mut is_skipped) => members.push((String::new(), Vec::new())),
                _ if after == ":" => members.push((format!("{name}{variant}.{word}"), Vec::new())),
                _ if words[at] == "enum"
                    && depth == 1
                    && word.starts_with(char::is_uppercase)
                    && ["{", ",", "]"].contains(&before) =>
                {
                    variant = format!("::{word}");
                    members.push((format!("{name}{variant}"), Vec::new()));
                }
                _ => members.last_mut().expect("it has its name").1.push(word.to_owned()),
            }
        }
    }
}

/// The members that can be reached from `roots`. It does not look below those that are not `known`.
fn members(types: &Types, roots: &[&str], known: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let (mut found, mut pending) = (BTreeSet::new(), Vec::from(roots));
    while let Some(name) = pending.pop() {
        for (member, words) in types.get(name).into_iter().flatten().filter(|(member, _)| !member.is_empty()) {
            if found.insert(member.clone()) && known(member) {
                pending.extend(words.iter().map(String::as_str));
            }
        }
    }
    found
}

#[test]
fn a_new_field_of_a_saved_file_is_kept_from_the_earlier_version() {
    let mut types = Types::new();
    for file in tree::files(".rs").iter().filter(|file| FOLDERS.iter().any(|folder| file.path.starts_with(folder))) {
        add_types(&file.text, &mut types);
    }
    assert!(SAVED.iter().all(|name| types.contains_key(*name)), "a saved type was renamed or moved");
    let path = tree::root().join(KNOWN);
    if !path.exists() && std::env::var_os("WHERRY_UPDATE_EXPECT").is_some() {
        let lines = String::from_iter(members(&types, &SAVED, |_| true).iter().map(|member| format!("{member}\n")));
        std::fs::write(&path, lines).expect("it is writable");
    }
    let known = std::fs::read_to_string(path).expect("the fixture");
    let later = std::fs::read_to_string(tree::root().join(LATER_FIELDS)).expect("the list");
    let is_known = |member: &str| known.lines().any(|line| line == member);
    let is_kept_away = |member: &str| {
        member.split_once('.').is_some_and(|(_, field)| later.contains(&format!("/{field}\",")))
            || HARMLESS.iter().any(|(harmless, _)| *harmless == member)
    };
    let new = members(&types, &SAVED, is_known).into_iter().filter(|member| !is_known(member) && !is_kept_away(member));
    assert_none(&Vec::from_iter(new.map(|member| {
        format!("{member}: version 0.4.0 cannot read a file that has it. Add it to {LATER_FIELDS}, or to `HARMLESS`")
    })));
}

#[test]
fn nested_fields_and_variants_are_found_and_skipped_ones_are_not() {
    let mut types = Types::new();
    let text = "#[derive(Deserialize)] struct A { pub b: Vec<B>, #[serde(skip)] c: C }
        #[derive(Deserialize)] enum B { #[default] One, Two { d: (u8, D) }, Three(u8) }
        #[derive(Deserialize)] struct C { unsaved: u8 } #[derive(Deserialize)] struct D(u8); struct E { f: u8 }";
    add_types(text, &mut types);
    let found = Vec::from_iter(members(&types, &["A", "E"], |_| true));
    assert_eq!(found, ["A", "A.b", "B", "B::One", "B::Three", "B::Two", "B::Two.d", "D"]);
}
