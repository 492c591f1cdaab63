//! Tab completion of commands, options and the names of cluster objects.
//!
//! The script from `ctl completion SHELL` runs ctl with `WHERRY_COMPLETE` set on each Tab, so it always matches the
//! installed version. Names are fetched from the selected server, with a short timeout and no error messages.

mod ask;
mod names;
#[cfg(test)]
mod tests;

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;

use clap::{Arg, Command, CommandFactory};
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use clap_complete::env::{Bash, EnvCompleter, Fish, Zsh};

use crate::args::{Args, Shell};
use crate::name::kind::NameKind;

/// Set by a completion script to its shell's name. The words to complete follow `--`.
pub const SHELL_VARIABLE: &str = "WHERRY_COMPLETE";

fn adapter(shell: Shell) -> &'static dyn EnvCompleter {
    match shell {
        Shell::Bash => &Bash,
        Shell::Zsh => &Zsh,
        Shell::Fish => &Fish,
    }
}

/// The completion script. `called` is `argv[0]`: a path is made absolute, a bare name is left to `PATH`.
pub fn script(shell: Shell, called: &OsStr, dir: &Path) -> io::Result<String> {
    let program = Path::new(called);
    let name = program.file_name().unwrap_or(called).to_string_lossy();
    let is_path = program.components().count() > 1;
    let completer = if is_path { dir.join(program) } else { program.to_owned() };
    let mut script = Vec::new();
    adapter(shell).write_registration(SHELL_VARIABLE, &name, &name, &completer.to_string_lossy(), &mut script)?;
    let script = String::from_utf8_lossy(&script).into_owned();
    Ok(if shell == Shell::Zsh { script + &first_call(&name) } else { script })
}

/// When zsh autoloads the script from `fpath`, the script itself must also answer the first Tab.
fn first_call(name: &str) -> String {
    let function = name.replace('-', "_");
    format!("if [[ $funcstack[1] == _{name} ]]; then _clap_dynamic_completer_{function} \"$@\"; fi\n")
}

/// The command line being completed: the arguments after `--`.
fn asked_about(words: &[OsString]) -> Vec<OsString> {
    words.iter().skip_while(|word| *word != "--").skip(1).cloned().collect()
}

/// Returns completions in the format of `shell`, the value of `WHERRY_COMPLETE`.
pub fn answer(shell: &str, words: &[OsString], dir: Option<&Path>) -> io::Result<Vec<u8>> {
    let shell = <Shell as clap::ValueEnum>::from_str(shell, false).map_err(io::Error::other)?;
    let line = asked_about(words);
    let is_begun = line.last().is_some_and(|word| !word.is_empty());
    let mut offered = Vec::new();
    adapter(shell).write_complete(&mut listed(), line, dir, &mut offered)?;
    Ok(if is_begun { offered } else { names_first(&offered) })
}

/// The clap command tree without the hidden commands, which only print hints.
fn listed() -> Command {
    let whole = Args::command();
    let listed = whole.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
    with_names(Command::new("ctl").args(whole.get_arguments().cloned()).subcommands(listed))
}

/// Attaches a name completer to each argument that has a `NameKind`.
fn with_names(command: Command) -> Command {
    let complete = |arg: Arg| match arg.get::<NameKind>().copied() {
        Some(kind) => arg.add(completer(kind)),
        None => arg,
    };
    command.mut_args(complete).mut_subcommands(with_names)
}

/// Drops options from the candidates if there are others; they appear once `-` is typed.
fn names_first(offered: &[u8]) -> Vec<u8> {
    const ENDS: [u8; 2] = [b'\n', 0x0b];
    let lines = || offered.split_inclusive(|byte| ENDS.contains(byte));
    let is_option = |line: &&[u8]| line.starts_with(b"-");
    if lines().all(|line| is_option(&line)) {
        return offered.to_vec();
    }
    let mut kept = lines().filter(|line| !is_option(line)).collect::<Vec<_>>().concat();
    if kept.last() == Some(&0x0b) {
        kept.pop();
    }
    kept
}

/// A completer that fetches names of this kind from the cluster.
fn completer(want: NameKind) -> ArgValueCompleter {
    ArgValueCompleter::new(move |typed: &OsStr| {
        let Some(typed) = typed.to_str() else { return Vec::new() };
        let line: Vec<String> = asked_about(&std::env::args_os().collect::<Vec<_>>())
            .iter()
            .map(|word| word.to_string_lossy().into_owned())
            .collect();
        let offered = match want {
            NameKind::DevClusters => names::among(typed, ask::dev_clusters()),
            _ => ask::fetch_cluster_names(&line)
                .map(|known| names::offered(want.on(&line), typed, &known))
                .unwrap_or_default(),
        };
        offered.into_iter().map(|(name, state)| CompletionCandidate::new(name).help(help(state))).collect()
    })
}

fn help(state: String) -> Option<clap::builder::StyledStr> {
    if state.is_empty() { None } else { Some(state.into()) }
}
