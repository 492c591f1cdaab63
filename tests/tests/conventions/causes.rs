//! Only `proto_model::compat` looks for the phrases that our programs recognise in each other's messages.

use super::assert_none;
use super::source::{tokens, without_tests};
use super::tree::{File, files, is_test};

const CAUSES: &str = "proto/model/src/compat/causes.rs";
const SEARCHES: [&str; 7] =
    ["contains", "starts_with", "ends_with", "strip_prefix", "split_once", "trim_start_matches", "find"];

fn searches(file: &File, phrases: &[String]) -> Vec<String> {
    let tokens = without_tests(&tokens(&file.text));
    let calls = tokens.iter().enumerate().filter(|(_, token)| SEARCHES.contains(&token.text.as_str()));
    let found = calls.filter_map(|(at, call)| {
        let path = tokens.iter().skip(at + 2).take_while(|token| ![")", "(", "|"].contains(&token.text.as_str()));
        let phrase = &path.last().filter(|token| phrases.contains(&token.text))?.text;
        Some(format!("{}:{}: looks for `{phrase}`: add a function to {CAUSES}, and call that", file.path, call.line))
    });
    found.collect()
}

#[test]
fn phrases_are_matched_in_one_module() {
    let all = files(".rs");
    let defining = tokens(&all.iter().find(|file| file.path == CAUSES).expect("the module exists").text);
    let phrases =
        Vec::from_iter(defining.windows(2).filter(|pair| pair[0].text == "const").map(|pair| pair[1].text.clone()));
    assert!(phrases.len() > 12, "only {phrases:?} were found");
    let product = all.iter().filter(|file| file.path != CAUSES && !is_test(&file.path));
    assert_none(&Vec::from_iter(product.flat_map(|file| searches(file, &phrases))));
}

#[test]
fn a_search_for_a_phrase_is_noticed() {
    let count =
        |text: &str| searches(&File { path: "a.rs".to_owned(), text: text.to_owned() }, &["GONE".to_owned()]).len();
    assert_eq!(count("fn f() { a.contains(GONE) || a.starts_with(causes::GONE) }"), 2);
    assert_eq!(count("fn f() { a.contains(OTHER); say(GONE) }"), 0);
}
