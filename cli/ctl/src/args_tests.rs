//! The command line itself: consistent, listed as promised, its help as in the transcripts.

use super::args::*;
use clap::{CommandFactory, Parser};

/// The words that lead to `command` and to each command that is listed below it.
fn listed(command: &clap::Command, words: &str) -> Vec<String> {
    let below = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    below.flat_map(|sub| listed(sub, format!("{words} {}", sub.get_name()).trim())).chain([words.to_owned()]).collect()
}

fn help(words: &str) -> String {
    let line = std::iter::once("ctl").chain(words.split_whitespace()).chain(["--help"]);
    let command = crate::help::grouped().term_width(80);
    let shown = command.try_get_matches_from(line).expect_err("help is not a match");
    let text = shown.render().to_string();
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    lines.join("\n") + "\n"
}

#[test]
fn the_command_line_is_consistent() {
    Args::command().debug_assert();
}

#[test]
fn each_command_is_in_one_group_of_the_help() {
    let ctl = Args::command();
    let mut shown = Vec::from_iter(ctl.get_subcommands().filter(|sub| !sub.is_hide_set()).map(clap::Command::get_name));
    let mut grouped = Vec::from_iter(crate::help::GROUPS.iter().flat_map(|(_, names)| names.iter().copied()));
    shown.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, shown, "change `GROUPS` in help.rs");
}

/// Golden: `WHERRY_UPDATE_EXPECT=1 cargo test -p cli-ctl help` writes them anew.
#[test]
fn help_reads_as_it_should() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../transcripts/help");
    for words in &listed(&Args::command(), "") {
        let name = if words.is_empty() { "ctl".to_owned() } else { words.replace(' ', "-") };
        let path = dir.join(format!("{name}.txt"));
        let got = help(words);
        if std::env::var_os("WHERRY_UPDATE_EXPECT").is_some() {
            std::fs::write(&path, &got).expect("writes");
        }
        let want = std::fs::read_to_string(&path).unwrap_or_default();
        assert_eq!(got, want, "{}", path.display());
        assert!(got.lines().all(|line| line.chars().count() <= 80), "{name} is too wide");
    }
}

#[test]
fn a_word_mistyped_is_answered_with_the_one_meant() {
    let error = Args::try_parse_from(["ctl", "aply"]).expect_err("is no command");
    assert!(error.render().to_string().contains("'apply'"), "{error}");
    assert_eq!(error.exit_code(), 2);
    let error = Args::try_parse_from(["ctl", "get", "servcies"]).expect_err("is no kind");
    assert!(error.render().to_string().contains("'services'"), "{error}");
}

#[test]
fn up_remembers_its_file_and_project() {
    let args = Args::of_words("ctl up --file=x.yml --project=shop -d web".split(' ')).expect("is hidden");
    let Command::Up(up) = args.command else { panic!("another command") };
    assert_eq!(up.selection().to_string(), "--file=x.yml --project=shop");
}

#[test]
fn delete_takes_a_thing_or_a_file() {
    for good in ["delete project shop", "delete svc shop/web --yes", "delete -f compose.yaml --volumes"] {
        Args::try_parse_from(format!("ctl {good}").split(' ')).expect(good);
    }
    for bad in ["delete", "delete project", "delete project shop -f compose.yaml", "delete pod x"] {
        Args::try_parse_from(format!("ctl {bad}").split(' ')).expect_err(bad);
    }
}

#[test]
fn n_names_the_project_where_it_is_free() {
    for (line, names_it) in [
        ("ctl get pods -n 5", true),
        ("ctl exec web -n 5 -- id", true),
        ("ctl logs -n 5", false),
        ("ctl run web -n 5", false),
    ] {
        let matches = Args::command().try_get_matches_from(line.split(' ')).expect(line);
        assert_eq!(matches.subcommand().expect(line).1.get_one::<String>("project").is_some(), names_it, "{line}");
    }
}

#[test]
fn dev_takes_a_file_or_down() {
    for good in ["dev", "dev compose.yaml --detach", "dev down --volumes --name b", "dev --foreground-daemon --name b"]
    {
        Args::try_parse_from(format!("ctl {good}").split(' ')).expect(good);
    }
    for bad in ["dev --foreground-daemon --detach", "dev a b"] {
        Args::try_parse_from(format!("ctl {bad}").split(' ')).expect_err(bad);
    }
}
