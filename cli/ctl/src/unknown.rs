//! Answers a command line that does not parse with the equivalent of another tool's command, or else a similar one.
//!
//! Pure. Hidden commands such as `up` and `rm` are handled in `lib.rs`.

use std::ffi::OsString;

use clap::CommandFactory;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::args::Args;
use crate::exit::Failure;

const EDIT_AND_APPLY: &[&str] = &["$EDITOR compose.yaml && ctl apply"];

/// Commands of `docker`, `docker compose`, `kubectl` and `nomad`, each with what to run instead.
const OF_OTHER_TOOLS: &[(&str, &[&str])] = &[
    ("create", &["ctl apply"]),
    ("images", &["ctl get images"]),
    ("kill", &["ctl stop SERVICE", "ctl exec SERVICE kill -HUP 1"]),
    ("network", &["ctl config --networks"]),
    ("port", &["ctl get services"]),
    ("push", &["docker push IMAGE"]),
    ("service", &["ctl get services"]),
    ("stack", &["ctl apply", "ctl get projects"]),
    ("pause", &["ctl stop SERVICE"]),
    ("unpause", &["ctl start SERVICE"]),
    ("diff", &["ctl plan"]),
    ("validate", &["ctl check"]),
    ("job", &["ctl apply", "ctl get services", "ctl get jobs"]),
    ("jobs", &["ctl get jobs", "ctl run JOB"]),
    ("alloc", &["ctl ps", "ctl exec SERVICE", "ctl logs SERVICE"]),
    ("update", &["ctl apply", "ctl update-images"]),
    ("volumes", &["ctl volume list"]),
    ("watch", &["ctl dev"]),
    ("edit", EDIT_AND_APPLY),
    ("patch", EDIT_AND_APPLY),
    ("set", EDIT_AND_APPLY),
    ("annotate", EDIT_AND_APPLY),
    ("replace", &["ctl apply"]),
    ("expose", &["$EDITOR compose.yaml && ctl apply", "ctl port-forward SERVICE 8080:80"]),
    ("debug", &["ctl exec SERVICE", "ctl run --rm --entrypoint sh SERVICE"]),
    ("label", &["ctl node label NODE KEY=VALUE"]),
    ("drain", &["ctl node drain NODE"]),
    ("cordon", &["ctl node drain NODE"]),
    ("uncordon", &["ctl node activate NODE"]),
    ("taint", &["ctl node drain NODE", "ctl node label NODE KEY=VALUE"]),
    ("autoscale", &["ctl scale SERVICE=3"]),
    ("commit", &["ctl cp SERVICE:/ -"]),
    ("cluster-info", &["ctl get servers"]),
    ("auth", &["ctl operator list"]),
    ("acl", &["ctl token list", "ctl operator list"]),
    ("deployment", &["ctl rollout status SERVICE"]),
    ("eval", &["ctl why SERVICE"]),
    ("monitor", &["ctl events -f"]),
    ("namespace", &["ctl get projects"]),
    ("node status", &["ctl get nodes"]),
    ("node ls", &["ctl get nodes"]),
    ("node list", &["ctl get nodes"]),
    ("node eligibility", &["ctl node drain NODE", "ctl node activate NODE"]),
    ("server members", &["ctl get servers"]),
    ("server list", &["ctl get servers"]),
    ("server force-leave", &["ctl server remove SERVER"]),
    ("node meta", &["ctl node label NODE KEY=VALUE"]),
    ("volume status", &["ctl volume list"]),
    ("job plan", &["ctl plan"]),
    ("job stop", &["ctl stop PROJECT", "ctl delete project PROJECT"]),
    ("job restart", &["ctl restart PROJECT"]),
    ("job scale", &["ctl scale SERVICE=3"]),
    ("job history", &["ctl rollout history SERVICE"]),
    ("job revert", &["ctl rollout undo SERVICE"]),
    ("node drain -enable", &["ctl node drain NODE"]),
    ("node drain -disable", &["ctl node activate NODE"]),
    ("operator snapshot", &["ctl server backup FILE"]),
    ("operator raft", &["ctl get servers"]),
    ("config get-contexts", &["ctl context list"]),
    ("config view", &["ctl context list"]),
    ("config current-context", &["ctl context list"]),
    ("config use-context", &["ctl context use NAME"]),
    ("delete pod", &["ctl restart SERVICE"]),
    ("get endpoints", &["ctl ps -o wide"]),
    ("get ingress", &["ctl get routes"]),
    ("compose", &["ctl apply", "ctl ps"]),
    ("get -l", &["ctl get tasks -p PROJECT", "ctl ps SERVICE"]),
    ("get -A", &["ctl get tasks", "ctl get services"]),
    ("scale --replicas", &["ctl scale SERVICE=3"]),
    ("exec --index", &["ctl exec SERVICE.2"]),
    ("exec -d", &["ctl run -d SERVICE COMMAND"]),
    ("logs --tail all", &["ctl logs SERVICE"]),
    ("events --json", &["ctl events -o json"]),
    ("ps --services", &["ctl get services -q"]),
    ("stop -t", &["ctl stop SERVICE"]),
    ("restart -t", &["ctl restart SERVICE"]),
    ("get secrets", &["ctl describe SERVICE"]),
    ("get configmaps", &["ctl describe SERVICE"]),
    ("explain", &["ctl check", "ctl why SERVICE"]),
    ("proxy", &["ctl port-forward SERVICE 8080:80"]),
    ("wait", &["ctl rollout status SERVICE"]),
];

/// A hint if the words are another tool's; otherwise clap's error, without suggestions that mislead.
pub fn explain(words: &[OsString], mut error: clap::Error) -> Result<Failure, clap::Error> {
    if !matches!(
        error.kind(),
        ErrorKind::InvalidSubcommand
            | ErrorKind::UnknownArgument
            | ErrorKind::InvalidValue
            | ErrorKind::ValueValidation
    ) {
        return Err(error);
    }
    let (command, invalid) = (Args::command(), error.get(ContextKind::InvalidSubcommand).map(ToString::to_string));
    let is_verb = |word: &str| command.find_subcommand(word).is_some() || invalid.as_deref() == Some(word);
    let words = words.iter().skip(1).filter_map(|word| word.to_str()).skip_while(|word| !is_verb(word));
    let typed: Vec<&str> = words.take_while(|word| *word != "--").flat_map(|word| word.split('=')).collect();
    let fits = |theirs: &str| {
        theirs.split(' ').next() == typed.first().copied() && theirs.split(' ').all(|word| typed.contains(&word))
    };
    if let Some((theirs, ours)) = OF_OTHER_TOOLS.iter().filter(|row| fits(row.0)).max_by_key(|row| row.0.len()) {
        return Ok(crate::elsewhere(theirs, ours));
    }
    if error.kind() == ErrorKind::UnknownArgument && !matches!(typed.first(), Some(&("exec" | "run"))) {
        // The tip to write `--` before it; no name begins with a dash.
        error.remove(ContextKind::Suggested);
    }
    if let Some(ContextValue::Strings(near)) = error.remove(ContextKind::SuggestedSubcommand) {
        let is_hidden = |word: &String| command.find_subcommand(word).is_some_and(clap::Command::is_hide_set);
        let near: Vec<String> = near.into_iter().filter(|word| !is_hidden(word)).collect();
        if !near.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(near));
        }
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(line: &str) -> String {
        let error = Args::of_words(line.split(' ')).expect_err("is no command");
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        match explain(&words, error) {
            Ok(failure) => failure.hints.join("; "),
            Err(error) => error.render().to_string(),
        }
    }

    #[test]
    fn another_tools_words_are_repeated_as_they_are_typed() {
        for (theirs, _) in OF_OTHER_TOOLS {
            assert_eq!(crate::elsewhere(theirs, &[]).message, format!("there is no `ctl {theirs}`"));
        }
    }

    #[test]
    fn what_is_named_exists() {
        assert_eq!(said("ctl pause web"), "use `ctl stop SERVICE`");
        assert!(said("ctl aply").contains("'apply'"));
        assert!(!said("ctl token push").contains("docker"));
        for (word, typed) in [("push", "ctl pus"), ("status", "ctl statuss")] {
            assert!(!said(typed).contains(&format!("'{word}'")), "{}", said(typed));
        }
        for (word, ours) in OF_OTHER_TOOLS {
            assert!(said(&format!("ctl {word}")).contains(ours[0]), "{word}");
            for line in ours.iter().filter(|line| line.starts_with("ctl ")) {
                assert!(Args::of_words(line.split(' ')).is_ok(), "`{word}` is answered with `{line}`");
            }
        }
    }
}
