//! The password of a repository and the keys of its storage. No message here repeats a secret.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::Path;

use zeroize::Zeroizing;

use crate::args::TargetAddArgs;
use crate::command::volume::copy_progress::warn;
use crate::exit::{Failure, cannot};
use crate::platform::files;
use crate::session::Session;
use crate::{stored, tty};

const FILE_MAX_BYTES: usize = 64 << 10;
const PASSWORD_BYTES: usize = 32;

/// Trims white space as restic does, so that the same file opens the repository without Wherry.
pub(super) fn read_password(session: &mut Session, file: &Path) -> Result<String, Failure> {
    let bytes = if file.as_os_str() != "-" {
        read(session, file)?
    } else if let Some(typed) = tty::hidden_line(|| session.terminal.say_inline("Password: ")) {
        session.terminal.say("");
        typed
    } else {
        stored::read(std::io::stdin(), FILE_MAX_BYTES, "the password")?
    };
    match text(&bytes, file)?.trim() {
        "" => Err(Failure::refused("the password is empty").hint("generate a password with --new-password-file FILE")),
        password => Ok(password.to_owned()),
    }
}

/// Returns only when the password is on disk.
pub(super) fn create_password(session: &mut Session, file: &Path) -> Result<String, Failure> {
    let mut random = Zeroizing::new([0; PASSWORD_BYTES]);
    getrandom::fill(&mut *random).map_err(|error| Failure::refused(format!("cannot generate a password: {error}")))?;
    let password = String::from_iter(random.iter().map(|byte| format!("{byte:02x}")));
    let path = session.dir.join(file);
    let mut new = files::private_file().create_new(true).open(&path).map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            Failure::refused(format!("{} already exists and was not overwritten", file.display()))
                .hint("to use the password in that file, pass --password-file; otherwise choose another file name")
        }
        _ => cannot("write", file)(error),
    })?;
    writeln!(new, "{password}")
        .and_then(|()| new.sync_all())
        .and_then(|()| files::sync_directory(path.parent().unwrap_or(&path)))
        .inspect_err(|_| drop(std::fs::remove_file(&path)))
        .map_err(cannot("write", file))?;
    session.terminal.say(&format!("the new password is in {}", file.display()));
    session.terminal.notes(files::privacy_warning(&path));
    Ok(password)
}

pub(super) fn environment(session: &mut Session, args: &TargetAddArgs) -> Result<BTreeMap<String, String>, Failure> {
    let mut all = BTreeMap::new();
    for file in &args.env_file {
        let bytes = read(session, file)?;
        let lines = text(&bytes, file)?.lines().flat_map(|line| line.split('\r'));
        let lines = (1..).zip(lines.map(str::trim));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let wrong = || Failure::refused(format!("{}:{number}: expected NAME=VALUE", file.display()));
            let (name, value) = assignment(line).ok_or_else(wrong)?;
            if has_comment(line) {
                let text = format!(
                    "{}:{number}: the `#` and the text after it are part of the value of {name}. If they are a \
                     comment, move it to a line of its own; otherwise put the value in quotes",
                    file.display()
                );
                warn(session, &text);
            }
            all.insert(name.to_owned(), value.to_owned());
        }
    }
    for name in &args.env {
        if !is_name(name) {
            return Err(Failure::usage(
                "--env accepts only a variable name, because other users can read values on the command line",
            )
            .hint("export the variable and pass `--env NAME`, or put NAME=VALUE in a file for --env-file"));
        }
        let unset =
            || Failure::usage(format!("--env: {name} is not set")).hint("export the variable, or use --env-file");
        all.insert(name.clone(), session.env.get(name).ok_or_else(unset)?.clone());
    }
    Ok(all)
}

/// Nothing is interpolated, since a key may contain `$` and `#`.
fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.strip_prefix("export ").unwrap_or(line).split_once('=')?;
    let (name, value) = (name.trim(), value.trim());
    let value = match value.chars().next() {
        Some(quote @ ('"' | '\'')) => {
            let commented = value[1..].split_once(quote).filter(|(_, rest)| starts_comment(rest));
            commented.map(|(value, _)| value).or(value[1..].strip_suffix(quote))?
        }
        _ => value,
    };
    is_name(name).then_some((name, value))
}

fn starts_comment(text: &str) -> bool {
    text.starts_with([' ', '\t']) && text.trim_start().starts_with('#')
}

/// Whether a shell would take the end of an unquoted value for a comment.
fn has_comment(line: &str) -> bool {
    let value = line.split_once('=').map_or("", |(_, value)| value);
    !value.trim_start().starts_with(['"', '\'']) && (value.contains(" #") || value.contains("\t#"))
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

fn read(session: &Session, file: &Path) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let opened = File::open(session.dir.join(file)).map_err(cannot("read", file))?;
    stored::read(opened, FILE_MAX_BYTES, &file.to_string_lossy())
}

fn text<'a>(bytes: &'a [u8], file: &Path) -> Result<&'a str, Failure> {
    let text =
        std::str::from_utf8(bytes).map_err(|_| Failure::refused(format!("{} is not UTF-8 text", file.display())));
    Ok(text?.trim_start_matches('\u{feff}'))
}
