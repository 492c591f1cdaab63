//! Each Docker test that `make test` names exists. nextest would leave out a renamed one without a word.

use super::assert_none;
use super::tree::{files, root};

#[test]
fn every_docker_test_of_make_test_exists() {
    let sources = files(".rs");
    let exists = |name: &str| {
        let (module, function) = name.rsplit_once("::").expect("each test is in a module");
        let stem = format!("/tests/docker/{}", module.replace("::", "/"));
        sources.iter().any(|file| {
            file.path.trim_end_matches(".rs").trim_end_matches("/mod").ends_with(&stem)
                && file.text.contains(&format!("fn {function}()"))
        })
    };
    assert!(!exists("shop::renamed"));

    let config = std::fs::read_to_string(root().join(".config/nextest.toml")).expect("nextest is configured");
    let named = Vec::from_iter(config.lines().filter_map(|line| line.strip_prefix("  | test(=")?.strip_suffix(')')));
    assert!(named.len() > 50, "only {} tests are named", named.len());
    let missing = named.iter().filter(|name| !exists(name));
    assert_none(&Vec::from_iter(missing.map(|name| format!(".config/nextest.toml: there is no test {name}"))));
}
