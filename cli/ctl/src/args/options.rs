//! Options that several commands have: which manifest, which project, how long to wait, in which form to print.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as ClapArgs, ValueEnum};

use crate::name::kind::NameKind;
use crate::time::parse_duration;

/// Options of the commands that wait for a change to take effect.
#[derive(Debug, Clone, Copy, ClapArgs)]
pub struct Waiting {
    /// Return as soon as the cluster has accepted the request
    #[arg(long)]
    pub no_wait: bool,
    /// The maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub timeout: Duration,
}

/// Options that select the Compose files, project name, profiles and env files.
#[derive(Debug, Clone, Default, ClapArgs)]
pub struct ManifestArgs {
    /// Compose file, `-` for standard input; later files override earlier ones [default: the Compose file in this
    /// directory, merged with compose.override.yaml]
    #[arg(long, short, value_name = "FILE")]
    pub file: Vec<PathBuf>,
    /// Name of the project [default: `name` in the Compose file, or the name of the file's directory]
    #[arg(long, short, value_name = "NAME")]
    pub project: Option<String>,
    /// Enable this profile; `*` enables all profiles
    #[arg(long, value_name = "NAME")]
    pub profile: Vec<String>,
    /// A file of variables to use instead of `.env`; later files override earlier ones
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
}

impl ManifestArgs {
    /// Default options with the given file, or else the working directory's.
    pub fn of(file: Option<&PathBuf>) -> ManifestArgs {
        ManifestArgs { file: file.into_iter().cloned().collect(), ..ManifestArgs::default() }
    }
}

/// The `--project` option, which scopes name lookups.
#[derive(Debug, Clone, Default, ClapArgs)]
pub struct InProject {
    /// Limit the command to this project
    #[arg(long, short, aliases = ["namespace", "project-name"], value_name = "NAME", add = NameKind::Projects)]
    #[arg(short_alias = 'n')]
    pub project: Option<String>,
}

/// For commands in which `-n` is not kubectl's name for `--project`.
pub(super) fn without_n(project: clap::Arg) -> clap::Arg {
    project.short_alias(None::<char>)
}

/// Forms of output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Format {
    /// Aligned columns.
    #[default]
    Table,
    /// More columns.
    Wide,
    /// JSON, stable.
    Json,
    /// The same as YAML.
    Yaml,
    /// Names only.
    Name,
}

impl Format {
    /// `document` as JSON or YAML, `names` one to a line, or else what `table` returns.
    pub fn render(
        self,
        document: &impl serde::Serialize,
        names: impl IntoIterator<Item: std::fmt::Display>,
        table: impl FnOnce() -> String,
    ) -> String {
        match self {
            Format::Json => DataFormat::Json.render(document),
            Format::Yaml => DataFormat::Yaml.render(document),
            Format::Name => names.into_iter().map(|name| format!("{name}\n")).collect(),
            Format::Table | Format::Wide => table(),
        }
    }

    /// The width that a table is cut to. A wide one is not cut.
    pub fn width(self, of_terminal: Option<usize>) -> Option<usize> {
        of_terminal.filter(|_| self != Format::Wide)
    }
}

/// The `-o` option.
#[derive(Debug, Clone, Copy, Default, ClapArgs)]
pub struct Output {
    /// Output format: table, wide, json, yaml or name
    #[arg(long = "output", alias = "format", short = 'o', value_name = "FORM", value_enum, default_value_t)]
    #[arg(hide_default_value = true, hide_possible_values = true)]
    pub format: Format,
}

impl Output {
    /// `-q` means `-o name`.
    pub fn or_names(self, quiet: bool) -> Output {
        if quiet { Output { format: Format::Name } } else { self }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum DataFormat {
    Json,
    Yaml,
}

/// The `-o` option of commands whose usual output is no table.
#[derive(Debug, Clone, Copy, Default, ClapArgs)]
pub struct DataOutput {
    /// Output format: json or yaml
    #[arg(long = "output", short = 'o', value_name = "FORM", value_enum, hide_possible_values = true)]
    pub format: Option<DataFormat>,
}

impl DataFormat {
    pub fn render(self, value: &impl serde::Serialize) -> String {
        match self {
            DataFormat::Json => crate::output::json::to_json(value),
            DataFormat::Yaml => crate::output::json::to_yaml(value),
        }
    }
}

#[derive(Debug, ClapArgs)]
pub struct ListArgs {
    #[command(flatten)]
    pub output: Output,
}

pub(super) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.into(), value.into())),
        _ => Err("write KEY=VALUE".into()),
    }
}

/// Where the program for other hosts comes from.
#[derive(Debug, Clone, Default, ClapArgs)]
pub struct ProgramSource {
    /// A release tarball or wherry binary to install; repeat the flag for other architectures [default: the running
    /// binary, or else this release's download]
    #[arg(long, value_name = "FILE|URL")]
    pub from: Vec<String>,
    /// The checksum of each --from file, in the same order [default: read from FILE.sha256 or URL.sha256]
    #[arg(long, value_name = "HEX", requires = "from")]
    pub sha256: Vec<String>,
}

/// Completes the value of `--role`.
pub(super) fn role_names() -> clap_complete::ArgValueCandidates {
    clap_complete::ArgValueCandidates::new(|| {
        Vec::from(["admin", "deployer", "viewer"].map(clap_complete::CompletionCandidate::new))
    })
}
