//! The manual's links lead somewhere, its index is complete, and its commands and flags exist.

use std::path::Path;

use clap::{Command, CommandFactory};

use super::assert_none;
use super::tree::{File, files, pages, root};

/// A page's prose, and the lines of its code blocks.
fn prose_and_code(page: &str) -> (String, Vec<String>) {
    let (mut prose, mut code, mut is_fenced) = (String::new(), Vec::new(), false);
    for line in page.replace("\\\n", " ").lines() {
        if line.trim_start().starts_with("```") {
            is_fenced = !is_fenced;
        } else if is_fenced || line.starts_with("    ") {
            code.push(line.to_owned());
        } else {
            prose += line;
            prose.push('\n');
        }
    }
    (prose, code)
}

/// Whether one of the page's headings has this anchor on GitHub.
fn has_anchor(page: &str, anchor: &str) -> bool {
    prose_and_code(page).0.lines().filter(|line| line.starts_with('#')).any(|heading| {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).eq(anchor.chars())
    })
}

fn dead_links(page: &File) -> Vec<String> {
    let directory = root().join(Path::new(&page.path).parent().expect("a file"));
    let is_alive = |link: &str| match link.split_once('#') {
        Some(("", anchor)) => has_anchor(&page.text, anchor),
        Some((path, anchor)) => std::fs::read_to_string(directory.join(path)).is_ok_and(|to| has_anchor(&to, anchor)),
        None => directory.join(link).exists(),
    };
    let prose = prose_and_code(&page.text).0;
    let links = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let dead = links.filter(|link| !link.contains("://") && !is_alive(link));
    dead.map(|link| format!("{}: the link to {link} leads nowhere", page.path)).collect()
}

/// The first word that is neither a subcommand nor a flag, where it would have to be one.
fn unknown_word<'a>(ctl: &Command, words: &[&'a str]) -> Option<&'a str> {
    // Options may come before the verb.
    let leading = words.as_chunks::<2>().0.iter().take_while(|pair| pair[0].starts_with('-')).count() * 2;
    let (mut command, mut words) = (ctl, words[leading..].iter().copied());
    while let Some(word) = words.next() {
        let takes_operands = command.get_positionals().next().is_some();
        if word.starts_with('-') && word != "-" {
            let name = word.split('=').next().unwrap_or(word);
            let is_meant = |flag: &&clap::Arg| match name.strip_prefix("--") {
                Some(long) => {
                    flag.get_long() == Some(long) || flag.get_all_aliases().unwrap_or_default().contains(&long)
                }
                None => flag.get_short() == name.chars().nth(1),
            };
            let Some(flag) = command.get_arguments().find(is_meant) else { return Some(word) };
            if flag.get_action().takes_values() && name == word {
                words.next();
            }
        } else if let Some(below) = command.find_subcommand(word) {
            command = below;
        } else if command.get_positionals().any(clap::Arg::is_trailing_var_arg_set) {
            return None;
        } else if command.has_subcommands() && !takes_operands {
            // A word in capitals stands for any command.
            return word.starts_with(char::is_lowercase).then_some(word);
        }
    }
    None
}

/// The first flag that is not a field in a daemon's source file. Not all daemons export their command lines.
fn unknown_daemon_flag<'a>(source: &str, words: &[&'a str]) -> Option<&'a str> {
    let source = std::fs::read_to_string(root().join(source)).expect("the daemon's command line");
    let exists = |flag: &str| {
        source.contains(&format!(" {}: ", flag.replace('-', "_"))) || source.contains(&format!("long = \"{flag}\""))
    };
    words.iter().copied().find(|word| word.strip_prefix("--").is_some_and(|flag| !exists(flag)))
}

/// The arguments of a shell command, if it calls `ctl` or `wherry`.
fn arguments(command: &str) -> Option<Vec<&str>> {
    let is_prefix = |word: &&str| ["$", "sudo", "-", "run:"].contains(word) || word.contains('=');
    let mut words = command.split_whitespace().skip_while(is_prefix);
    words.next().filter(|program| ["ctl", "wherry", "./wherry"].contains(program))?;
    let words = words.take_while(|word| *word != "--" && !word.starts_with('#'));
    Some(words.map(|word| word.trim_matches(['[', ']', '.', '\\'])).collect())
}

fn unknown_commands(ctl: &Command, page: &File) -> Vec<String> {
    let (prose, code) = prose_and_code(&page.text);
    let spans = prose.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    let commands = spans.chain(code.iter().map(String::as_str)).flat_map(|line| line.split(['|', '&', ';', '(', ')']));
    let problem = |command: &str| {
        let word = match arguments(command)?.as_slice() {
            ["agent", rest @ ..] => unknown_daemon_flag("agent/src/args.rs", rest),
            ["orchestrator", rest @ ..] => unknown_daemon_flag("orchestrator/src/program.rs", rest),
            ["dataplane", rest @ ..] => unknown_daemon_flag("agent/dataplane/src/program.rs", rest),
            words => unknown_word(ctl, words),
        }?;
        Some(format!("{}: `{}` has no `{word}`", page.path, command.trim()))
    };
    commands.filter_map(problem).collect()
}

/// With the global flags copied into each subcommand.
fn built_ctl() -> Command {
    let mut ctl = cli_ctl::args::Args::command();
    ctl.build();
    ctl
}

#[test]
fn every_link_leads_somewhere() {
    assert_none(&Vec::from_iter(pages().iter().flat_map(dead_links)));
}

#[test]
fn every_command_and_flag_exists() {
    let ctl = built_ctl();
    // That page is generated from the commands, and its code blocks have prose in them.
    let written = pages().into_iter().filter(|page| page.path != "docs/reference/commands.md");
    assert_none(&Vec::from_iter(written.flat_map(|page| unknown_commands(&ctl, &page))));
}

#[test]
fn every_page_is_in_an_index() {
    let pages = pages();
    assert!(pages.len() > files(".md").len() + 50, "only {} pages were found", pages.len());
    let unlisted = |page: &File| {
        let directory = ["docs/decisions/", "docs/"].into_iter().find(|directory| page.path.starts_with(directory))?;
        let index = pages.iter().find(|index| index.path == format!("{directory}README.md")).expect("an index");
        let is_listed =
            index.path == page.path || index.text.contains(&format!("]({})", &page.path[directory.len()..]));
        (!is_listed).then(|| format!("{}: add it to {}", page.path, index.path))
    };
    assert_none(&Vec::from_iter(pages.iter().filter_map(unlisted)));
}

// === The rules, each broken once ===

fn page(text: &str) -> File {
    File { path: "docs/page.md".to_owned(), text: text.to_owned() }
}

#[test]
fn a_dead_link_is_noticed() {
    assert_none(&dead_links(&page("## A node's `key`\n[a](#a-nodes-key) [b](README.md#guides) [c](../LICENSE)")));
    for text in ["[a](#b)\n```\n# b\n```", "[a](README.md#nowhere)", "[a](nowhere.md)"] {
        assert_eq!(dead_links(&page(text)).len(), 1, "{text}");
    }
}

#[test]
fn an_unknown_command_or_flag_is_noticed() {
    let ctl = built_ctl();
    assert_none(&unknown_commands(&ctl, &page("`ctl -p shop ps -o wide`, `ctl exec db ls -l`, `ctl COMMAND --help`")));
    for text in [
        "`ctl aply`",
        "`ctl volume copy a`",
        "    ctl ps && ctl apply \\\n  --forse",
        "```\n$ ctl logs web -Z\n```",
        "`sudo wherry agent --lable a=b`",
    ] {
        assert_eq!(unknown_commands(&ctl, &page(text)).len(), 1, "{text}");
    }
}
