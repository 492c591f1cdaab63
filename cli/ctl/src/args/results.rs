//! Gives `-o json` to the commands that change something and have no document of their own.

use clap::{Arg, ArgMatches, Command, value_parser};

use super::DataFormat;

const ID: &str = "result-format";
/// Each command, with those of its subcommands that are meant. None stands for the command itself.
const COMMANDS: &[(&str, &str)] = &[
    ("alert", "add remove silence test"),
    ("backup", "adopt restore test verify target"),
    ("build", ""),
    ("cluster", "add adopt init install join leave release-commits rotate-key settings uninstall upgrade"),
    ("console", "link publish unpublish"),
    ("context", "add remove use"),
    ("delete", ""),
    ("dev", "down"),
    ("env", "confirm import set unset"),
    ("export", "add remove"),
    ("gateway", "middleware retry"),
    ("hand-back", ""),
    ("node", "activate confirm-lost drain label revoke"),
    ("operator", "revoke"),
    ("permission", "grant revoke"),
    ("preview", "disable enable remove reset"),
    ("pull", ""),
    ("quota", "set"),
    ("rebalance", ""),
    ("registry", "login logout"),
    ("scale", ""),
    ("secret", "create remove"),
    ("server", "backup promote recover remove restore"),
    ("source", "add pause remove resume set"),
    ("token", "create revoke"),
    ("volume", "abandon allow-writer backup move promote recover remove restore share use"),
];

pub(super) fn add_option(command: Command) -> Command {
    match COMMANDS.iter().find(|(name, _)| *name == command.get_name()) {
        None => command,
        Some((_, "")) => with_option(command),
        // `mut_subcommand` would move each to the end of the list.
        Some((_, names)) => command.mut_subcommands(|below| match names.split(' ').any(|it| it == below.get_name()) {
            true => with_option(below),
            false => below,
        }),
    }
}

fn with_option(command: Command) -> Command {
    if command.has_subcommands() {
        return command.mut_subcommands(with_option);
    } else if command.get_arguments().any(|known| known.get_short() == Some('o')) {
        return command;
    }
    let option = Arg::new(ID).short('o').long("output").value_name("FORM").value_parser(value_parser!(DataFormat));
    command.arg(option.hide_possible_values(true).help("Output format: json or yaml"))
}

#[derive(Debug)]
pub struct AskedResult {
    /// The command, such as `volume remove`.
    pub name: String,
    pub format: DataFormat,
    /// What the exit code 0 means with these flags.
    pub success: &'static str,
}

/// `None` unless that option was given.
pub fn asked(mut matches: &ArgMatches) -> Option<AskedResult> {
    let mut names = Vec::new();
    while let Some((name, below)) = matches.subcommand() {
        names.push(name);
        matches = below;
    }
    let has = |flag| matches!(matches.try_get_one(flag), Ok(Some(true)));
    let success = [("dry_run", "planned"), ("no_wait", "accepted")].into_iter().find(|(flag, _)| has(flag));
    let (name, format) = (names.join(" "), *matches.try_get_one(ID).ok()??);
    Some(AskedResult { name, format, success: success.map_or("done", |(_, word)| word) })
}
