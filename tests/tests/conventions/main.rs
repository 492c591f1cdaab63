//! The project's conventions as tests: who may import whom, what every file has, what every reason and example is covered by.
//!
//! Reads source text only: no compiler, no Docker. Every rule is a function of text, and each is broken once on a made-up
//! snippet to show that it notices. What a rule says names the way to put it right.

mod build_tree;
mod causes;
mod coverage;
mod cycles;
mod dependencies;
mod engines;
mod hints;
mod imports;
mod layout;
mod manual;
mod merge_tests;
mod mutants;
mod saved_fields;
mod source;
mod tree;

/// All broken rules at once, one per line.
fn assert_none(broken: &[String]) {
    assert!(broken.is_empty(), "{} broken:\n{}\n", broken.len(), broken.join("\n"));
}
