//! A user's text stays text in hints: a shell that is given a printed command passes it on as one argument.

use std::process::Command;

use clap::Parser;
use proto::command;

/// The arguments that ctl gets when `line` is pasted into `shell`. Fails if anything else happens.
fn pasted(shell: &str, line: &str) -> Vec<String> {
    let dir = tempfile::tempdir().expect("a directory");
    let script = format!("ctl() {{ printf '%s\\0' \"$@\"; }}\n{line}");
    let output = Command::new(shell).args(["-c", &script]).current_dir(&dir).output().expect("a shell");
    assert_eq!(dir.path().read_dir().expect("readable").count(), 0, "`{line}` has created a file");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text").split_terminator('\0').map(str::to_owned).collect()
}

#[test]
fn the_path_of_a_lost_volume_is_one_argument_in_why_and_in_the_alert() {
    let lost = "node n1\nnode n2\napply team\n  a\nsettle\nobey\n\
                report team/a.1 running volume=/data;touch%20X;echo:team_a-1_data-1\nsettle\nalerts watch 60s n2\n";
    for question in ["why team/a", "alerts list"] {
        let transcript = tests::scenario::play(&format!("{lost}{question}")).expect("a valid script");
        let (_, answer) = transcript.split_once(question).expect("the question is echoed");
        let hint = answer.split('`').find(|part| part.starts_with("ctl volume abandon"));
        let hint = hint.unwrap_or_else(|| panic!("no hint in {transcript}"));
        assert_eq!(pasted("sh", hint), ["volume", "abandon", "team/a.1:/data;touch X;echo"]);
    }
}

#[test]
fn any_text_reaches_ctl_unchanged() {
    let check = |shell: &str, text: &str| {
        let line = command!("ctl volume abandon {} --node {}", text, text).to_string();
        assert!(!line.contains(|c: char| c.is_control() || c == '`'), "{line:?}");
        let words = ["ctl".to_owned()].into_iter().chain(pasted(shell, &line));
        let parsed = format!("{:?}", cli_ctl::args::Args::try_parse_from(words).expect("ctl accepts the hint"));
        assert!(parsed.contains(&format!("volume: {text:?}")), "{line}: {parsed}");
        assert!(parsed.contains(&format!("node: Some({text:?})")), "{line}: {parsed}");
    };
    let texts =
        ["$(touch X)", "`touch X`", "';touch X;'", "a\ntouch X", "\x1b[2J\u{202e}", "a\\", "~ *", "-x", "--force"];
    for shell in ["sh", "bash"] {
        texts.iter().for_each(|text| check(shell, text));
    }
    // Older versions of dash have no way to write this.
    check("bash", "a\n");
}
