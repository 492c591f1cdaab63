//! Finds the variables and env files that a Compose file lacks, and loads it as it would be with them.
//!
//! One may reveal others, as when `COMPOSE_PROFILES` activates a service with an env file. So this goes in rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use compose::{CommittedEnv, Disk, Input, LoadOptions, Loaded, Sources, Stored, VariableUse};
use proto::id::BlobDigest;
use proto::limits::MANIFEST_MAX_BYTES;
use proto::revision::Wall;
use proto::variable::{SELECTORS, StoredValue, StoredVariable, VARIABLES_MAX, is_name, references};
use proto::{command, v1};

use super::{LISTED_MAX, in_repository, passwords};
use crate::command::env::is_named_like_a_secret;
use crate::exit::Failure;
use crate::manifest_loader::{Checkout, first_names};
use crate::preview_loader;

const ROUNDS_MAX: usize = 6;
const OPTIONAL_MAX: usize = 200;
/// Of the examples of all variables, so that they fit a node's response.
const EXAMPLES_MAX_BYTES: usize = 48 << 10;
const EXAMPLE_WORDS: [&str; 6] = ["example", "sample", "template", "dist", "default", "defaults"];

type Values = BTreeMap<String, String>;

pub(super) struct Survey {
    pub variables: Vec<v1::MissingVariable>,
    pub files: Vec<v1::MissingFile>,
    pub plain_if_given: Vec<String>,
    /// What no value of `variables` fixes.
    pub problems: Vec<String>,
    pub loaded: Result<Loaded, Failure>,
    /// Some variable has no example, so its placeholder may be what `loaded` complains of.
    pub has_guessed: bool,
}

/// A file such as `.env.example`.
#[derive(Default)]
struct Example {
    path: PathBuf,
    text: String,
    values: Values,
}

struct Surveyor<'a> {
    options: &'a LoadOptions,
    stored: Stored,
    variables: BTreeMap<String, v1::MissingVariable>,
    /// Those that the Compose file needs a value of.
    required: BTreeSet<String>,
    /// By the env file that each stands for.
    examples: BTreeMap<PathBuf, Example>,
    /// Each with its key.
    missing_files: BTreeMap<PathBuf, String>,
}

pub(super) fn survey(options: &LoadOptions, stored: Stored, root: &Path, is_new: bool) -> Survey {
    let (variables, required, examples, missing_files) = Default::default();
    let mut surveyor = Surveyor { options, stored, variables, required, examples, missing_files };
    let mut interpolated = None;
    for _ in 0..ROUNDS_MAX {
        let Ok(found) = compose::variable_use(options, &surveyor.as_if_answered()) else { break };
        let before = (surveyor.variables.clone(), surveyor.required.len(), surveyor.missing_files.len());
        surveyor.add(&found, is_new);
        interpolated.get_or_insert(found.used);
        if before == (surveyor.variables.clone(), surveyor.required.len(), surveyor.missing_files.len()) {
            break;
        }
    }
    let loaded = surveyor.as_if_answered().load(options);
    let interpolated = interpolated.unwrap_or_default();
    if is_new {
        surveyor.generate(&interpolated, loaded.as_ref().ok());
    }
    let plain_if_given = surveyor.plain_if_given(&interpolated);
    let file = |(path, key): (&PathBuf, &String)| {
        let example = surveyor.examples.get(path).and_then(|example| in_repository(root, &example.path));
        Some(v1::MissingFile {
            path: in_repository(root, path)?,
            env_file: key.clone(),
            example: example.unwrap_or_default(),
        })
    };
    let mut files = Vec::from_iter(surveyor.missing_files.iter().filter_map(file).take(LISTED_MAX));
    // Variables cannot stand in for an env file that is mounted too.
    let mounted = compose::load(options, &surveyor.as_if_answered()).map(|it| it.relative_paths).unwrap_or_default();
    let is_mounted = |path: &&PathBuf| mounted.iter().any(|one| Path::new(one) == *path) && !path.exists();
    let mounted = surveyor.missing_files.keys().filter(is_mounted).filter_map(|path| in_repository(root, path));
    files.extend(mounted.take(LISTED_MAX).map(|path| v1::MissingFile { path, ..Default::default() }));
    let problems = surveyor.problems();
    let has_guessed = surveyor.variables.values().any(|variable| surveyor.is_guessed(variable));
    let mut room = EXAMPLES_MAX_BYTES;
    let fits = |one: &v1::MissingVariable| {
        let left =
            room.checked_sub(one.name.len() + one.example().len() + one.generated().len() + one.plain_because.len());
        left.inspect(|left| room = *left).is_some()
    };
    Survey {
        variables: surveyor.variables.into_values().filter(fits).take(VARIABLES_MAX).collect(),
        files,
        plain_if_given,
        problems,
        loaded,
        has_guessed,
    }
}

impl Surveyor<'_> {
    fn add(&mut self, found: &VariableUse, is_new: bool) {
        let is_dockerfile = self.gets_all_variables();
        for (path, is_required) in &found.missing_env_files {
            let has_default = |name: &&String| found.used.contains(*name) && !found.unset.contains(*name);
            let names = self.example(path).values.keys().filter(|name| is_new || !has_default(name));
            let names = Vec::from_iter(names.cloned());
            let Some(file) = found.env_files.get(path).filter(|_| *is_required || is_dockerfile && !names.is_empty())
            else {
                continue;
            };
            self.missing_files.insert(path.clone(), file.key.clone());
            for name in names {
                let joined = self.variable(&name, path).filter(|variable| !variable.env_files.contains(&file.key));
                joined.into_iter().for_each(|variable| variable.env_files.push(file.key.clone()));
            }
        }
        let dotenv = self.dotenv();
        let is_example_needed = !found.unset.is_empty()
            || !self.missing_files.is_empty()
            || self.as_if_answered().load(self.options).is_err();
        // Whoever runs the project is meant to copy the example, so its values count above the file's defaults. But a
        // project that runs with those defaults keeps them.
        if is_new && is_example_needed && (!dotenv.exists() || self.ignores_dotenv()) {
            let used =
                Vec::from_iter(self.example(&dotenv).values.keys().filter(|name| found.used.contains(*name)).cloned());
            used.iter().for_each(|name| _ = self.variable(name, &dotenv));
        }
        // They would be in `.env`, so the services that have it as their env file get them too.
        let as_env_file = self.missing_files.get(&dotenv).cloned();
        for name in &found.unset {
            self.required.insert(name.clone());
            let apart = self.variable(name, &dotenv).filter(|variable| variable.env_files.is_empty());
            apart.into_iter().for_each(|variable| variable.env_files.extend(as_env_file.clone()));
        }
        for (name, place) in &found.misplaced {
            self.variables.get_mut(name).into_iter().for_each(|variable| variable.plain_because.clone_from(place));
        }
    }

    /// A project has one value for each name, and an env file gets only the variables that were stored for it.
    fn problems(&self) -> Vec<String> {
        let committed = Disk.read(&self.dotenv(), MANIFEST_MAX_BYTES).ok().filter(|_| !self.ignores_dotenv());
        let mut first = parse(&String::from_utf8_lossy(&committed.unwrap_or_default()), &self.stored);
        first.retain(|_, value| !value.is_empty());
        let mut problems = Vec::new();
        for (path, key) in &self.missing_files {
            let Some(Example { values, .. }) = self.examples.get(path) else { continue };
            let is_other = |(name, value): &(&String, &String)| {
                !value.is_empty() && *first.entry((*name).clone()).or_insert_with(|| (*value).clone()) != **value
            };
            let differing = BTreeSet::from_iter(values.iter().filter(is_other).map(|(name, _)| name.clone()));
            problems.extend((!differing.is_empty()).then(|| {
                format!(
                    "the example of {key} gives {} other values than that of another env file, and a project has one \
                     value for each name. If both are needed, set one under its service's `environment`",
                    first_names(&differing)
                )
            }));
            let is_apart = |name: &&String| self.stored.variables.contains_key(*name) && !self.gets_all_variables();
            let apart = BTreeSet::from_iter(values.keys().filter(is_apart).cloned());
            problems.extend((!apart.is_empty()).then(|| {
                let set = command!("ctl env set NAME --for {} -p {}", key, self.stored.project);
                format!("{} are stored, but not for {key}; store each again with `{set}`", first_names(&apart))
            }));
        }
        problems
    }

    /// Of the variables that have a default, those that could not be sealed.
    fn plain_if_given(&self, interpolated: &BTreeSet<String>) -> Vec<String> {
        let mut answered = self.as_if_answered();
        let Some(Stored { variables, .. }) = &mut answered.0 else { return Vec::new() };
        let is_open = |name: &&String| {
            !variables.contains_key(*name) && !SELECTORS.contains(&name.as_str()) && !is_named_like_a_secret(name)
        };
        let open = Vec::from_iter(interpolated.iter().filter(is_open).take(OPTIONAL_MAX).cloned());
        for (index, name) in open.iter().enumerate() {
            let (value, env_files) =
                (StoredValue::sealed(BlobDigest(String::new()), &placeholder(name, index)), BTreeSet::new());
            variables.insert(name.clone(), StoredVariable { value, env_files, changed_at: Wall(0) });
        }
        let misplaced = compose::variable_use(self.options, &answered).unwrap_or_default().misplaced;
        open.into_iter().filter(|name| misplaced.contains_key(name)).collect()
    }

    fn gets_all_variables(&self) -> bool {
        matches!(self.options.inputs.first(), Some(Input::Dockerfile))
    }

    fn ignores_dotenv(&self) -> bool {
        self.stored.committed_env == CommittedEnv::Ignored && !self.stored.variables.is_empty()
    }

    /// Beside the first Compose file.
    fn dotenv(&self) -> PathBuf {
        let beside = if let Some(Input::File(file)) = self.options.inputs.first() { file } else { Path::new("") };
        compose::absolute(&self.options.working_dir, &beside.with_file_name(".env"))
    }

    /// Lists it, unless it is stored or cannot be.
    fn variable(&mut self, name: &str, env_file: &Path) -> Option<&mut v1::MissingVariable> {
        let is_known = self.stored.variables.contains_key(name) || preview_loader::is_provided(name);
        if is_known || SELECTORS.contains(&name) || !is_name(name) {
            return None;
        }
        let example = self.example(env_file).values.get(name).cloned();
        let new = || v1::MissingVariable { name: name.to_owned(), ..Default::default() };
        let listed = self.variables.entry(name.to_owned()).or_insert_with(new);
        if listed.example().is_empty() && example.is_some() {
            listed.example = example;
        }
        Some(listed)
    }

    fn example(&mut self, env_file: &Path) -> &Example {
        let read = |path: PathBuf| {
            let text = String::from_utf8(Disk.read(&path, MANIFEST_MAX_BYTES).ok()?).ok()?;
            Some(Example { values: parse(&text, &self.stored), path, text })
        };
        self.examples
            .entry(env_file.to_owned())
            .or_insert_with(|| examples_of(env_file).find_map(read).unwrap_or_default())
    }

    fn is_guessed(&self, variable: &v1::MissingVariable) -> bool {
        variable.example().is_empty() && self.required.contains(&variable.name)
    }

    fn as_if_answered(&self) -> Checkout {
        let mut stored = self.stored.clone();
        for (index, variable) in self.variables.values().enumerate() {
            let guess = placeholder(&variable.name, index);
            let text = if self.is_guessed(variable) { &guess } else { variable.example() };
            let value = match variable.plain_because.is_empty() {
                true => StoredValue::sealed(BlobDigest(String::new()), text),
                false => StoredValue::Plain(text.to_owned()),
            };
            let env_files = variable.env_files.iter().cloned().collect();
            stored.variables.insert(variable.name.clone(), StoredVariable { value, env_files, changed_at: Wall(0) });
        }
        stored.checkout.iter_mut().for_each(|checkout| checkout.ignored.extend(self.missing_files.keys().cloned()));
        Checkout(Some(stored))
    }

    /// `interpolated` are the names that the Compose file itself uses.
    fn generate(&mut self, interpolated: &BTreeSet<String>, loaded: Option<&Loaded>) {
        let examples = self.variables.values().map(|one| (one.name.clone(), one.example().to_owned())).collect();
        let environments =
            loaded.iter().flat_map(|it| it.spec.services.values()).flat_map(|it| &it.container.environment);
        let new = passwords::generate(&examples, interpolated, environments);
        let mut values = examples.clone();
        for example in self.examples.values() {
            let same = |(name, _): &(String, String)| examples.get(name) == example.values.get(name);
            values.extend(parse(&passwords::rewrite(&example.text, &new), &self.stored).into_iter().filter(same));
        }
        for (name, value) in passwords::replace_in(values, &examples, &new) {
            self.variables
                .get_mut(&name)
                .into_iter()
                .filter(|one| one.example() != value)
                .for_each(|one| one.generated = Some(value.clone()));
        }
    }
}

/// A value that needs a sealed variable is left empty.
fn parse(text: &str, stored: &Stored) -> Values {
    let parsed = |is_raw| compose::env_file("example", text.as_bytes(), is_raw, stored, &Values::new()).ok();
    let (mut values, _) = parsed(false).or_else(|| parsed(true)).unwrap_or_default();
    values.values_mut().filter(|value| references(value).next().is_some()).for_each(String::clear);
    values
}

/// For `.env`: `.env.example`, `env.example`, `example.env` and the like.
fn examples_of(env_file: &Path) -> impl Iterator<Item = PathBuf> {
    let name = env_file.file_name().unwrap_or_default().to_string_lossy();
    let (bare, stem) = (name.trim_start_matches('.'), name.trim_end_matches(".env"));
    let spellings = |word| {
        [
            format!("{name}.{word}"),
            format!("{name}-{word}"),
            format!("{name}_{word}"),
            format!("{bare}.{word}"),
            format!("{bare}-{word}"),
            format!("{word}.{bare}"),
            format!("{}.{bare}", str::to_uppercase(word)),
            format!("{stem}.{word}.env"),
        ]
    };
    let mut names = Vec::from_iter(EXAMPLE_WORDS.into_iter().flat_map(spellings));
    // Such as `.env.production`, of which the example is usually not committed apart.
    names.extend(name.starts_with(".env.").then(|| ".env.example".to_owned()));
    // A committed file that does not count, as in a preview.
    names.push(name.to_string());
    names.into_iter().map(|name| env_file.with_file_name(name))
}

/// A value with which the file probably loads. No two ports are the same.
fn placeholder(name: &str, index: usize) -> String {
    match name.to_ascii_uppercase() {
        name if ["DIR", "PATH", "LOCATION"].iter().any(|end| name.ends_with(end)) => "./placeholder".to_owned(),
        name if name.contains("PORT") => (18_000 + index).to_string(),
        _ => "1".to_owned(),
    }
}
