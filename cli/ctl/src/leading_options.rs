//! Accepts options before the verb, where `docker compose` and `kubectl` have them: `ctl -p shop ps`. Pure.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::CommandFactory;

use proto::command;

use crate::args::{Args, ManifestArgs};
use crate::exit::Failure;

/// The long name of an option that may lead. Each takes a value.
fn long_name(flag: &str) -> Option<&str> {
    match flag {
        "-f" | "--file" => Some("file"),
        "-p" | "--project" | "--project-name" | "-n" | "--namespace" => Some("project"),
        "--profile" | "--env-file" | "--socket" | "--cluster" | "--context" => Some(&flag[2..]),
        _ => None,
    }
}

/// Moves leading options behind the verb. One that the verb does not take is refused, never dropped.
///
/// For a verb that reads no file but takes a project, files stand for the project that `project_of` finds in them.
pub fn move_behind_verb(
    words: Vec<OsString>,
    project_of: impl FnOnce(&ManifestArgs) -> Result<String, Failure>,
) -> Result<Vec<OsString>, Failure> {
    let project: String;
    let word = |at: usize| words.get(at)?.to_str();
    let (mut options, mut verb_at) = (Vec::new(), 1);
    while let Some(typed) = word(verb_at) {
        let joined = typed.split_once('=');
        let Some((flag, value)) = joined.or(word(verb_at + 1).map(|value| (typed, value))) else { break };
        let Some(name) = long_name(flag) else { break };
        options.push((name, value));
        verb_at += if joined.is_some() { 1 } else { 2 };
    }
    if options.is_empty() {
        return Ok(words);
    }
    let root = Args::command();
    let takes = |command: &clap::Command, name: &str| command.get_arguments().any(|a| a.get_long() == Some(name));
    if options.iter().all(|(name, _)| takes(&root, name)) {
        return Ok(words);
    }
    let (mut verb, mut rest_at) = (&root, verb_at);
    while let Some(deeper) = word(rest_at).and_then(|name| verb.find_subcommand(name)) {
        (verb, rest_at) = (deeper, rest_at + 1);
    }
    let paths = |wanted: &str| -> Vec<PathBuf> {
        options.iter().filter(|option| option.0 == wanted).map(|option| PathBuf::from(option.1)).collect()
    };
    let (file, env_file) = (paths("file"), paths("env-file"));
    if takes(verb, "project") && !takes(verb, "file") && !(file.is_empty() && env_file.is_empty()) {
        let named = options.iter().rfind(|option| option.0 == "project").map(|option| option.1.to_owned());
        project = project_of(&ManifestArgs { file, env_file, project: named, profile: Vec::new() })?;
        options.retain(|option| !matches!(option.0, "file" | "env-file" | "project"));
        options.push(("project", project.as_str()));
    }
    if rest_at == verb_at {
        // An unknown verb, which the parser must see first to answer it.
        rest_at = words.len().min(verb_at + 1);
    } else if !verb.is_hide_set()
        && let Some((name, _)) = options.iter().find(|(name, _)| !takes(verb, name) && !takes(&root, name))
    {
        let typed = proto::hint::list((verb_at..rest_at).filter_map(word));
        let hint = match takes(verb, "project") {
            true => {
                format!(
                    "this command does not read a Compose file; select the project with `{}`",
                    command!("ctl {} -p PROJECT", typed)
                )
            }
            false => format!("see `{}`", command!("ctl {} --help", typed)),
        };
        return Err(Failure::usage(format!("`{}` does not accept --{name}", command!("ctl {}", typed))).hint(hint));
    }
    let options = Vec::from_iter(options.iter().map(|(name, value)| OsString::from(format!("--{name}={value}"))));
    Ok([&words[..1], &words[verb_at..rest_at], &options[..], &words[rest_at..]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moved(line: &str) -> Result<String, Failure> {
        let project_of = |args: &ManifestArgs| Ok(format!("of-{}", args.file[0].display()));
        let words = move_behind_verb(line.split(' ').map(OsString::from).collect(), project_of)?;
        Ok(Vec::from_iter(words.iter().map(|word| word.to_string_lossy())).join(" "))
    }

    #[test]
    fn options_keep_their_order_and_their_meaning() {
        for (typed, meant) in [
            ("ctl -f a.yml --file=b.yml -p shop apply", "ctl apply --file=a.yml --file=b.yml --project=shop"),
            ("ctl --context far -n shop logs -f web", "ctl logs --context=far --project=shop -f web"),
            ("ctl -p ps exec web -- ls -p", "ctl exec --project=ps web -- ls -p"),
            ("ctl -p shop rollout status web", "ctl rollout status --project=shop web"),
            ("ctl --context far ps", "ctl --context far ps"),
        ] {
            assert_eq!(moved(typed).unwrap(), meant);
            assert!(Args::of_words(meant.split(' ')).is_ok(), "{meant}");
        }
        assert_eq!(moved("ctl -p shop pause web").unwrap(), "ctl pause --project=shop web");
        assert_eq!(moved("ctl -p").unwrap(), "ctl -p");
    }

    #[test]
    fn a_file_is_not_dropped_or_taken_for_follow() {
        for verb in ["stop", "logs"] {
            let meant = format!("ctl {verb} --project=of-staging.yml web");
            assert_eq!(moved(&format!("ctl -f staging.yml {verb} web")).unwrap(), meant);
            let hints = moved(&format!("ctl --profile debug {verb} web")).unwrap_err().hints;
            assert!(hints[0].contains(&format!("`ctl {verb} -p PROJECT`")), "{hints:?}");
        }
    }
}
