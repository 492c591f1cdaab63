//! No import cycles: the children of each module, each taken with everything below it, can be put in layers.
//!
//! Re-exports are followed to the module that defines a name. A module may use what its parent defines, and test code
//! may use anything. Cargo keeps the crates free of cycles.

use std::collections::{BTreeMap, BTreeSet};

use super::assert_none;
use super::source::{Path, Token, paths_in, tokens, without_tests};
use super::tree::{File, files};

/// A module's path in its crate; the root's is empty.
type ModulePath = Vec<String>;

/// Bounds the search through re-exports, which may lead in a circle.
const REEXPORTS_MAX: u32 = 8;

struct Module<'a> {
    file: &'a str,
    paths: Vec<Path>,
    defined: BTreeSet<String>,
    /// `use A as B` gives B the original name A.
    aliases: BTreeMap<String, String>,
    words: BTreeSet<String>,
}

struct Crate<'a>(BTreeMap<ModulePath, Module<'a>>);

/// For each module, the siblings that it imports, with the first place where it does.
type Imports = BTreeMap<ModulePath, BTreeMap<ModulePath, String>>;

/// The words that follow one of `keywords`.
fn named_after<'a>(tokens: &'a [Token], keywords: &'a [&str]) -> impl Iterator<Item = String> + 'a {
    tokens.windows(2).filter(|pair| keywords.contains(&pair[0].text.as_str())).map(|pair| pair[1].text.clone())
}

fn child(module: &[String], name: &str) -> ModulePath {
    module.iter().cloned().chain([name.to_owned()]).collect()
}

impl<'a> Crate<'a> {
    /// Reads the modules that `src/lib.rs` leads to. `src` ends with a slash.
    fn read(src: &str, files: &'a [File]) -> Crate<'a> {
        let mut modules = BTreeMap::new();
        let mut open = vec![ModulePath::new()];
        while let Some(path) = open.pop() {
            let stem = if path.is_empty() { format!("{src}lib") } else { format!("{src}{}", path.join("/")) };
            let names = [format!("{stem}.rs"), format!("{stem}/mod.rs")];
            let Some(file) = files.iter().find(|file| names.contains(&file.path)) else { continue };
            let tokens = without_tests(&tokens(&file.text));
            open.extend(named_after(&tokens, &["mod"]).map(|name| child(&path, &name)));
            let defined = named_after(&tokens, &["struct", "enum", "trait", "type", "fn", "const", "static"]).collect();
            let renamed = tokens.windows(3).filter(|words| words[1].text == "as");
            let aliases = renamed.map(|words| (words[2].text.clone(), words[0].text.clone())).collect();
            let words = tokens.iter().map(|token| token.text.clone()).collect();
            modules.insert(path, Module { file: &file.path, paths: paths_in(&tokens), defined, aliases, words });
        }
        Crate(modules)
    }

    /// The module that defines what `from` calls `segments`; `None` if that is not in this crate.
    fn resolve(&self, from: &[String], segments: &[String], depth: u32) -> Option<ModulePath> {
        let mut at = from.to_vec();
        for (index, segment) in segments.iter().enumerate() {
            match segment.as_str() {
                "crate" => at.clear(),
                "super" => drop(at.pop()),
                "self" => {}
                name if self.0.contains_key(&child(&at, name)) => at.push(name.to_owned()),
                _ if index == 0 => return None,
                name => return Some(self.origin(&at, name, depth).unwrap_or(at)),
            }
        }
        Some(at)
    }

    /// Where `module` has `name` from.
    fn origin(&self, module: &[String], name: &str, depth: u32) -> Option<ModulePath> {
        let here = self.0.get(module).filter(|_| depth < REEXPORTS_MAX)?;
        if here.defined.contains(name) {
            return Some(module.to_vec());
        }
        let original = here.aliases.get(name).map_or(name, String::as_str);
        here.paths.iter().find_map(|path| match path.segments.split_last()? {
            (last, _) if last == original => self.resolve(module, &path.segments, depth + 1),
            (last, glob) if last == "*" => self.origin(&self.resolve(module, glob, depth + 1)?, name, depth + 1),
            _ => None,
        })
    }

    /// The modules that one path imports. A glob imports those of all names that the file takes from it.
    fn targets(&self, from: &[String], path: &Path) -> impl Iterator<Item = ModulePath> {
        let target = self.resolve(from, &path.segments, 0);
        let glob = target.clone().filter(|_| path.segments.last().is_some_and(|last| last == "*"));
        let here = &self.0[from];
        let taken = here.words.difference(&here.defined).filter_map(move |word| self.origin(glob.as_ref()?, word, 0));
        target.into_iter().chain(taken)
    }

    fn imports(&self) -> Imports {
        let mut imports = Imports::new();
        for (from, module) in &self.0 {
            for (path, to) in module.paths.iter().flat_map(|path| self.targets(from, path).map(move |to| (path, to))) {
                let Some(fork) = from.iter().zip(&to).position(|(a, b)| a != b) else { continue };
                let place = format!("{}:{} uses `{}`", module.file, path.line, path.segments.join("::"));
                imports.entry(from[..=fork].to_vec()).or_default().entry(to[..=fork].to_vec()).or_insert(place);
            }
        }
        imports
    }
}

/// The places along a shortest way from `start` back to itself.
fn cycle_through<'a>(imports: &'a Imports, start: &'a ModulePath) -> Option<Vec<&'a str>> {
    let mut seen = BTreeSet::new();
    let mut ways = std::collections::VecDeque::from([(start, Vec::new())]);
    while let Some((at, way)) = ways.pop_front() {
        for (next, place) in imports.get(at).into_iter().flatten() {
            let way = [way.as_slice(), &[place.as_str()]].concat();
            if next == start {
                return Some(way);
            } else if seen.insert(next) {
                ways.push_back((next, way));
            }
        }
    }
    None
}

fn cycles(src: &str, files: &[File]) -> Vec<String> {
    let imports = Crate::read(src, files).imports();
    let cycles = imports.keys().filter_map(|module| cycle_through(&imports, module));
    let distinct: BTreeSet<BTreeSet<&str>> = cycles.map(BTreeSet::from_iter).collect();
    let remedy = "an import cycle; move what both sides need into a module below them";
    distinct.into_iter().map(|places| format!("{remedy}:\n  {}", Vec::from_iter(places).join("\n  "))).collect()
}

#[test]
fn no_modules_import_each_other() {
    let files = files(".rs");
    let sources = files.iter().filter_map(|file| file.path.strip_suffix("lib.rs"));
    let crates: Vec<&str> = sources.filter(|src| !src.starts_with("tests/")).collect();
    assert!(crates.len() >= 12, "only {} crates were found", crates.len());
    assert_none(&crates.iter().flat_map(|src| cycles(src, &files)).collect::<Vec<_>>());
}

#[test]
fn an_import_cycle_is_noticed() {
    let count = |lib: &str, upper: &str, lower: &str| {
        let texts = [
            ("lib", format!("mod a; mod b; pub struct Shared; {lib}")),
            ("a/mod", "mod upper; pub use upper::*;".to_owned()),
            ("a/upper", format!("pub struct Upper; {upper}")),
            ("b", format!("pub struct Lower; {lower}")),
        ];
        cycles("src/", &texts.map(|(name, text)| File { path: format!("src/{name}.rs"), text })).len()
    };
    let down = "use crate::b::Lower;";
    assert_eq!(count("", down, "use crate::a::upper::Upper;"), 1);
    assert_eq!(count("", down, "fn f() { super::a::Upper::new() }"), 1);
    assert_eq!(count("", "use super::super::{Shared, b};", "use crate::a::*;"), 1);
    assert_eq!(count("pub use a::Upper;", down, "use crate::Upper;"), 1, "through two re-exports");
    assert_eq!(count("pub use a::Upper as Other;", down, "use crate::Other;"), 1);
    assert_eq!(count("pub use a::Upper;", down, "use super::*; fn f(upper: Upper) {}"), 1);
    assert_eq!(count("", down, "#[cfg(not(test))]\nuse crate::a::Upper;"), 1);
    assert_eq!(count("", down, ""), 0);
    assert_eq!(count("pub use a::Upper;", down, "use crate::Shared;"), 0);
    assert_eq!(count("", down, "#[cfg(test)]\nmod tests { use crate::a::Upper; }"), 0);
    assert_eq!(count("", down, "#[cfg(test)]\nuse c::{D, E};\nuse crate::a::Upper;"), 1);
}
