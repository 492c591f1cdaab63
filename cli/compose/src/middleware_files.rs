//! Reads the middlewares that Traefik's dynamic configuration, or the labels of a Compose file, define. Called by
//! `ctl gateway middleware import`.
//!
//! Both forms are brought into that of labels, so a middleware means the same wherever it is written.

use std::collections::BTreeMap;
use std::path::Path;

use proto_model::compat::causes;
use proto_model::limits::MANIFEST_MAX_BYTES;
use proto_model::route::{Middleware, check_named, middleware_name};

use crate::context::Context;
use crate::lower::proxy_labels::chain::{self, Meant};
use crate::lower::proxy_labels::options::{Label, Options, Refusal};
use crate::problem::{Notice, Problem};
use crate::tree::{Entry, Fault, Mark, Node, Value};
use crate::{Input, LoadOptions, Sources, assemble, encoding, parse, toml};

const PREFIX: &str = "http.middlewares.";

#[derive(Debug)]
pub struct MiddlewareFiles {
    /// The steps of each by its name, or why the gateway cannot carry it out.
    pub middlewares: BTreeMap<String, Result<Vec<Middleware>, Problem>>,
    /// What else the files configure, such as `http.routers`.
    pub other_sections: Vec<String>,
    /// About Compose files, such as that a variable is not set.
    pub notices: Vec<Notice>,
}

/// Reads the inputs of `options`, each by itself. A chain may name the middlewares of all of them, and of the cluster.
pub fn middleware_files(options: &LoadOptions, sources: &dyn Sources) -> Result<MiddlewareFiles, Vec<Problem>> {
    let mut found = Found::default();
    for input in &options.inputs {
        found.add_file(input, options, sources)?;
    }
    let mut definitions: BTreeMap<&str, Options<'_>> = BTreeMap::new();
    for (name, rest, label) in &found.labels {
        let options = definitions.entry(name).or_insert_with(|| Options::new(label));
        options.add(rest, label);
        if options.first.at.file != label.at.file {
            let other = &found.files[usize::from(options.first.at.file)];
            options.refuse(Refusal { at: label.at, why: format!("`{name:.100}` is also defined in {other}") });
        } else if label.value.contains("{{") || rest.contains("{{") {
            options.refuse(label.refusal("`{{ ... }}` templates are not expanded; write the value itself"));
        } else if rest.eq_ignore_ascii_case("chain.middlewares")
            && label.value.split(',').any(|name| name.trim().is_empty())
        {
            options.refuse(label.refusal(
                "the middleware chain has an empty entry; if the entry comes from a variable, set the variable",
            ));
        }
    }
    let by_name = |reference: &str, _: &Label| Ok(Meant::OfCluster(middleware_name(reference)));
    let in_files = |reference: &str, _: &Label| {
        let name = middleware_name(reference);
        Ok(definitions.get(name.as_str()).cloned().map_or(Meant::OfCluster(name), Meant::Defined))
    };
    let middlewares = definitions.iter().map(|(name, options)| {
        // A chain is refused if one of its members here is, but it holds only their names.
        let steps = chain::of_definition(options.clone(), &in_files)
            .and_then(|_| chain::of_definition(options.clone(), &by_name))
            .and_then(|steps| check_named(name, &steps).map(|()| steps).map_err(|why| options.first.refusal(&why)));
        ((*name).to_owned(), steps.map_err(|Refusal { at, why }| found.problem(Fault::new(at, why, ""))))
    });
    Ok(MiddlewareFiles {
        middlewares: middlewares.collect(),
        other_sections: found.other_sections,
        notices: found.notices,
    })
}

#[derive(Default)]
struct Found {
    /// By `Mark::file`.
    files: Vec<String>,
    /// Those that are Traefik's, in which no variable is replaced.
    dynamic: Vec<u16>,
    /// Each with its middleware's name, and the rest of its key.
    labels: Vec<(String, String, Label)>,
    other_sections: Vec<String>,
    notices: Vec<Notice>,
}

impl Found {
    fn problem(&self, Fault { at, mut message, hint, .. }: Fault) -> Problem {
        if self.dynamic.contains(&at.file) {
            message = causes::without_interpolation(&message);
        }
        let path = self.files.get(usize::from(at.file)).cloned().unwrap_or_default();
        Problem { path, line: at.line, col: at.col, message, hint }
    }

    fn add_file(&mut self, input: &Input, options: &LoadOptions, sources: &dyn Sources) -> Result<(), Vec<Problem>> {
        let whole = Mark { file: self.files.len() as u16, line: 0, col: 0 };
        let (name, bytes) = match input {
            Input::File(path) => {
                (path.display().to_string(), sources.read(&options.working_dir.join(path), MANIFEST_MAX_BYTES))
            }
            Input::Dockerfile => return Ok(()),
            Input::Text { name, bytes } => (name.clone(), Ok(bytes.clone())),
        };
        self.files.push(name.clone());
        let root = bytes.map_err(|error| Fault::new(whole, format!("the file cannot be read: {error}"), "")).and_then(
            |bytes| {
                let text = encoding::decode(&bytes)?;
                let is_toml = Path::new(&name).extension().is_some_and(|end| end.eq_ignore_ascii_case("toml"));
                if is_toml { toml::parse(&text, whole.file).map(Some) } else { parse::parse(&text, whole.file) }
            },
        );
        let root =
            root.map_err(|fault| vec![self.problem(Fault { at: Mark { file: whole.file, ..fault.at }, ..fault })])?;
        let known = self.labels.len();
        match root {
            Some(root) if root.get("services").or(root.get("include")).is_some() => {
                self.add_compose(&LoadOptions { inputs: vec![input.clone()], ..options.clone() }, sources)?;
            }
            Some(root) => self.add_dynamic(&root),
            None => {}
        }
        let hint = "specify a file with `http.middlewares`, or a Compose file with `traefik.http.middlewares.NAME` \
             labels";
        if self.labels.len() == known {
            return Err(vec![self.problem(Fault::new(whole, "the file defines no middleware", hint))]);
        }
        Ok(())
    }

    fn add_dynamic(&mut self, root: &Node) {
        self.dynamic.push(root.at.file);
        for section in entries(root) {
            if !section.key.eq_ignore_ascii_case("http") {
                self.other_sections.push(section.key.clone());
                continue;
            }
            for part in entries(&section.value) {
                if !part.key.eq_ignore_ascii_case("middlewares") {
                    self.other_sections.push(format!("http.{}", part.key));
                    continue;
                }
                entries(&part.value).iter().for_each(|one| self.flatten(&one.key, "", one.at, &one.value));
            }
        }
    }

    /// Adds the labels that say the same as `node`, which is at the key `rest` of a middleware.
    fn flatten(&mut self, name: &str, rest: &str, at: Mark, node: &Node) {
        let below = |key: &str| if rest.is_empty() { key.to_owned() } else { format!("{rest}.{key}") };
        let value = match &node.value {
            Value::Map(entries) if entries.is_empty() && !rest.contains('.') => "true".to_owned(),
            Value::Map(entries) => {
                return entries.iter().for_each(|entry| self.flatten(name, &below(&entry.key), entry.at, &entry.value));
            }
            Value::List(items) => match items.iter().map(text).collect::<Option<Vec<_>>>() {
                Some(texts) => texts.join(","),
                None => {
                    let numbered = items.iter().enumerate();
                    return numbered.for_each(|(n, item)| self.flatten(name, &format!("{rest}[{n}]"), item.at, item));
                }
            },
            Value::Null | Value::Scalar(_) => text(node).unwrap_or_default().to_owned(),
        };
        let label = Label { key: format!("{PREFIX}{name}.{rest}"), value, at };
        self.labels.push((name.to_ascii_lowercase(), rest.to_owned(), label));
    }

    /// The file is merged and interpolated as for `apply`, with all its profiles.
    fn add_compose(&mut self, options: &LoadOptions, sources: &dyn Sources) -> Result<(), Vec<Problem>> {
        let options = LoadOptions { profiles: vec!["*".to_owned()], ..options.clone() };
        let mut cx = Context::new(sources);
        let (assembled, first) = (assemble::assemble(&options, &mut cx), self.files.len() as u16);
        self.files.extend(cx.names().iter().map(ToString::to_string));
        let (problems, notices) = cx.finish();
        self.notices.extend(notices);
        let Some(assembled) = assembled.filter(|_| problems.is_empty()) else { return Err(problems) };
        for service in assembled.root.get("services").map(|section| entries(&section.value)).unwrap_or_default() {
            let lists = [Some(&service.value), service.value.get("deploy").map(|deploy| &deploy.value)]
                .map(|holder| holder?.get("labels"));
            for (key, value, at) in lists.into_iter().flatten().flat_map(|list| pairs(&list.value)) {
                let lower = key.to_ascii_lowercase();
                let Some(below) = lower.strip_prefix("traefik.").and_then(|key| key.strip_prefix(PREFIX)) else {
                    continue;
                };
                let (name, rest) = below.split_once('.').unwrap_or((below, ""));
                let label =
                    Label { key: key.to_owned(), value: value.to_owned(), at: Mark { file: first + at.file, ..at } };
                self.labels.push((name.to_owned(), rest.to_owned(), label));
            }
        }
        Ok(())
    }
}

fn entries(node: &Node) -> &[Entry] {
    if let Value::Map(entries) = &node.value { entries } else { &[] }
}

fn text(node: &Node) -> Option<&str> {
    if let Value::Scalar(scalar) = &node.value { Some(&scalar.text) } else { None }
}

/// The names and values of a map, or of a list of `NAME=value`.
fn pairs(node: &Node) -> Vec<(&str, &str, Mark)> {
    let Value::List(items) = &node.value else {
        return entries(node)
            .iter()
            .map(|one| (one.key.as_str(), text(&one.value).unwrap_or_default(), one.at))
            .collect();
    };
    let texts = items.iter().filter_map(|item| Some((text(item)?, item.at)));
    texts.map(|(text, at)| text.split_once('=').map_or((text, "", at), |(key, value)| (key, value, at))).collect()
}
