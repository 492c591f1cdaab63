//! No value gets into a printed command except through `proto_model::command!`, which quotes it.

use super::assert_none;
use super::source::{tokens_and_strings, without_tests};
use super::tree::{File, files, is_test};

/// The programs that messages tell people to run.
const PROGRAMS: &str = "apt-get cat chmod chown cp ctl curl docker ethtool firewall-cmd iptables journalctl kill ls \
                        mkdir mv nft rm scp ss ssh sudo sysctl systemctl tar ufw wherry";

/// After these, the name of a program is part of a sentence.
const PROSE: [&str; 7] = ["can", "cannot", "has", "in", "is", "needs", "now"];

/// Strings that only look like a printed command: the file, how the string begins, and what it is.
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    ("agent/src/doctor/firewall.rs", "", "a script with loops, whose only values are ports"),
    ("cli/ctl/src/command/run/mod.rs", "--entrypoint {problem}", "a sentence about that flag"),
    ("cli/ctl/src/host/units.rs", "orchestrator --join", "a line of a systemd unit, which has its own quoting"),
    ("cli/ctl/src/remote/host.rs", "`wherry {}`", "the name of a subcommand that failed"),
    ("cli/ctl/src/remote/host.rs", "rm -f", "a script that ctl runs, of quoted words"),
];

/// Whether a word has a `{}` or `{name}`. `{ctl}` is by convention a command that is already built.
fn has_value(word: &str) -> bool {
    word.replace("{ctl}", "").split_once('{').is_some_and(|(_, rest)| rest.contains('}'))
}

/// `is_code`: the words stand between backticks.
fn interpolates(words: &[&str], is_code: bool) -> bool {
    (0..words.len().saturating_sub(1)).any(|at| {
        let (word, next) = (words[at], words[at + 1]);
        let is_first = at == 0 || words[at - 1].ends_with(':') || ["run", "{}"].contains(&words[at - 1]);
        let is_sentence = !is_code && (PROSE.contains(&next) || word == "wherry" && has_value(next));
        let is_program = is_first && !is_sentence && PROGRAMS.split(' ').any(|program| program == word);
        let is_value = |word: &str| word.starts_with('{') && word.ends_with('}');
        let is_variable_program = is_code && at == 0 && is_value(word) && next.chars().all(char::is_lowercase);
        // A sentence that begins with a flag repeats what was typed.
        let is_flag = word.starts_with("--") && !word.ends_with(':') && (is_code || at > 0 || words.len() == 2);
        (is_program || is_variable_program || word == "{ctl}") && words[at + 1..].iter().any(|word| has_value(word))
            || is_flag && has_value(next)
    })
}

/// `source` is a string as it is written, without its quotes.
fn has_unquoted_value(source: &str) -> bool {
    let joined: String = source.split("\\\n").map(str::trim_start).collect();
    // Words and a final space wait for something to be appended.
    let is_open = joined.ends_with(' ') && joined.trim_end().contains(' ');
    let text = joined.replace("{{", "").replace("\\n", "\n") + if is_open { "{}" } else { "" };
    let mut parts = text.split('`').enumerate();
    parts.any(|(at, part)| part.lines().any(|line| interpolates(&Vec::from_iter(line.split_whitespace()), at % 2 == 1)))
}

fn check(file: &File) -> Vec<String> {
    let tokens = without_tests(&tokens_and_strings(&file.text));
    let broken = tokens.windows(4).filter_map(|four| {
        let (_, source) = four[3].text.trim_end_matches('#').strip_suffix('"')?.split_once('"')?;
        let is_template = [&four[0].text, &four[1].text, &four[2].text] == ["command", "!", "("];
        let is_excepted = EXCEPTIONS.iter().any(|(path, start, _)| *path == file.path && source.starts_with(start));
        (!is_template && !is_excepted && has_unquoted_value(source)).then_some(four[3].line)
    });
    broken.map(|line| format!("{}:{line}: a value in a printed command: build it with `command!`", file.path)).collect()
}

fn check_script(file: &File) -> Vec<String> {
    let is_broken = |line: &str| line.split('`').skip(1).any(|part| part.starts_with("ctl ") && part.contains("${"));
    let broken = file.text.lines().zip(1..).filter(|(line, _)| is_broken(line));
    broken
        .map(|(_, line)| format!("{}:{line}: a value in a printed command: build it with `ctl()`", file.path))
        .collect()
}

#[test]
fn printed_commands_are_built_in_one_place() {
    let is_product = |file: &&File| !is_test(&file.path) && !file.path.starts_with("examples/");
    let mut broken = Vec::from_iter(files(".rs").iter().filter(is_product).flat_map(check));
    broken.extend(files(".js").iter().filter(is_product).flat_map(check_script));
    assert_none(&broken);
}

#[test]
fn a_value_in_a_printed_command_is_noticed() {
    let file = |text: &str| File { path: "a/src/x.rs".to_owned(), text: text.to_owned() };
    let count = |call: &str| check(&file(&format!("fn f() {{ {call} }}"))).len();
    for call in [
        r#"format!("run `ctl volume abandon {title}`")"#,
        "format!(\"run `docker \\\n    stop {}` there\", name)",
        r#"format!("ctl why {key}")"#,
        r#"format!("{} {ctl} logs {name}", next)"#,
        r#"format!("see `{} why {name}`", session.ctl())"#,
        r#"format!("run there: wherry cluster join {address}")"#,
        r#"format!(" --node {host}")"#,
        r#""ctl why ".to_owned() + name"#,
    ] {
        assert_eq!(count(call), 1, "{call}");
    }
    for call in [
        r#"format!("run `{}`", command!("ctl volume abandon {}", title))"#,
        r#"format!("`{name}` is gone; see `{ctl} ps` on {host}")"#,
        r#"format!("ctl cannot reach {host}")"#,
    ] {
        assert_eq!(count(call), 0, "{call}");
    }
    assert_eq!(check_script(&file("command(`ctl why ${name}`);\nprose(`${n} more; see \\`ctl ps\\``)")).len(), 1);
}
