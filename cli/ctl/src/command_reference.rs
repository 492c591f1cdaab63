//! Generates docs/reference/commands.md from the command line's definition, and tests that the page is up to date.

use clap::{Arg, Command, CommandFactory};

use crate::args::Args;
use crate::help::GROUPS;

const INTRODUCTION: &str = "# Commands and flags

This page is generated from the program, and says the same as `ctl COMMAND --help` and `man ctl-COMMAND`. \
[How ctl behaves](cli.md) has the exit codes, the JSON output and the environment variables.
";

/// Help text as one line of Markdown. Outside backticks, characters that would be markup are escaped.
fn markdown(text: Option<&impl ToString>) -> String {
    let line = Vec::from_iter(text.map(ToString::to_string).unwrap_or_default().split_whitespace()).join(" ");
    let escape = |(number, part): (usize, &str)| match number % 2 {
        0 => ["<", "*", "["].iter().fold(part.to_owned(), |part, mark| part.replace(mark, &format!("\\{mark}"))),
        _ => part.to_owned(),
    };
    Vec::from_iter(line.split('`').enumerate().map(escape)).join("`").replace('|', r"\|")
}

fn row(argument: &Arg) -> String {
    let short = argument.get_short().filter(|_| argument.get_long().is_some()).map(|short| format!("-{short}, "));
    let name = format!("{}{argument}", short.unwrap_or_default()).replace('|', r"\|");
    let mut notes = Vec::new();
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values = Vec::from_iter(values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()));
        if !values.is_empty() && !argument.is_hide_possible_values_set() {
            notes.push(format!(" (one of `{}`)", values.join("`, `")));
        }
        let defaults = argument.get_default_values().iter().filter(|_| !argument.is_hide_default_value_set());
        notes.extend(defaults.map(|value| format!(" (default: `{}`)", value.display())));
    }
    notes.extend(argument.get_env().map(|name| format!(" (variable: `{}`)", name.display())));
    format!("| `{name}` | {}{} |\n", markdown(argument.get_long_help().or(argument.get_help())), notes.concat())
}

fn arguments<'a>(all: impl Iterator<Item = &'a Arg>) -> String {
    let mut shown = Vec::from_iter(all.filter(|argument| !argument.is_hide_set() && argument.get_id() != "help"));
    shown.sort_by_key(|argument| !argument.is_positional());
    let rows = String::from_iter(shown.into_iter().map(row));
    if rows.is_empty() { rows } else { format!("\n| argument | meaning |\n|---|---|\n{rows}") }
}

fn listed(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|below| !below.is_hide_set())
}

fn full_name(command: &Command) -> &str {
    command.get_bin_name().expect("the command was built")
}

fn overview<'a>(commands: impl Iterator<Item = &'a Command>) -> String {
    let rows = String::from_iter(commands.map(|command| {
        let name = full_name(command);
        format!("| [`{name}`](#{}) | {} |\n", name.replace(' ', "-"), markdown(command.get_about()))
    }));
    if rows.is_empty() { rows } else { format!("\n| command | what it does |\n|---|---|\n{rows}") }
}

/// The section of a command, and those of the commands below it.
fn sections(command: &Command) -> String {
    let about = markdown(command.get_long_about().or(command.get_about()));
    let usage = command.clone().render_usage().to_string().replace("Usage: ", "").replace("\n       ", "\n");
    let mut text =
        format!("\n### {}\n\n{}.\n\n```text\n{usage}\n```\n", full_name(command), about.trim_end_matches('.'));
    text += &arguments(command.get_arguments().filter(|argument| !argument.is_global_set()));
    text += &overview(listed(command));
    text.extend(
        command.get_after_help().map(|closing| format!("\n```text\n{}\n```\n", closing.to_string().trim_end())),
    );
    text + &String::from_iter(listed(command).map(sections))
}

fn page() -> String {
    let mut ctl = Args::command().disable_help_subcommand(true);
    ctl.build();
    let find = |name: &&str| ctl.find_subcommand(name).expect("a command");
    let mut page = INTRODUCTION.to_owned();
    for (title, names) in GROUPS {
        page += &format!("\n## {title}\n{}", overview(names.iter().map(find)));
    }
    page +=
        &format!("\n## Flags of all commands\n{}", arguments(ctl.get_arguments().filter(|flag| flag.is_global_set())));
    let mut commands = Vec::from_iter(listed(&ctl));
    commands.sort_by_key(|command| command.get_name());
    page + "\n## Each command\n" + &String::from_iter(commands.into_iter().map(sections))
}

#[test]
fn the_reference_says_what_the_help_says() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands.md");
    if std::env::var_os("WHERRY_UPDATE_EXPECT").is_some() {
        std::fs::write(path, page()).expect("writes");
    }
    let is_current = std::fs::read_to_string(path).is_ok_and(|written| written == page());
    assert!(is_current, "{path} is outdated: run `WHERRY_UPDATE_EXPECT=1 cargo test --workspace --lib help`");
}

#[test]
fn help_text_stays_text() {
    assert_eq!(markdown(Some(&"a <b>\n*c* `<d>|e` [f]")), r"a \<b> \*c\* `<d>\|e` \[f]");
}
