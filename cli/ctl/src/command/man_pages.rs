//! `ctl man-pages DIR`: writes a man page for each command. It is hidden, because only packaging calls it.

use std::io;
use std::path::Path;

use clap::{Command, CommandFactory};
use clap_mangen::Man;

use crate::args::Args;
use crate::exit::{Exit, Failure, cannot};
use crate::session::Session;

pub fn run(session: &Session, dir: &Path) -> Result<Exit, Failure> {
    let dir = session.dir.join(dir);
    write_all(&dir).map_err(cannot("write to", &dir))?;
    Ok(Exit::Done)
}

fn write_all(dir: &Path) -> io::Result<()> {
    let mut ctl = Args::command().disable_help_subcommand(true);
    ctl.build();
    std::fs::create_dir_all(dir)?;
    write(&ctl, dir)
}

fn write(command: &Command, dir: &Path) -> io::Result<()> {
    let man = Man::new(command.clone()).source(format!("Wherry {}", proto::hello::VERSION));
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    // clap_mangen's synopsis leaves out the values of options.
    let usage = command.clone().render_usage().to_string().replace("Usage: ", "").replace("\n       ", "\n");
    page.extend(verbatim(&format!("SYNOPSIS\n{usage}")).bytes().chain(*b".fi\n"));
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    page.extend(verbatim(&command.get_after_help().map(ToString::to_string).unwrap_or_default()).bytes());
    std::fs::write(dir.join(man.get_filename()), page)?;
    command.get_subcommands().filter(|below| !below.is_hide_set()).try_for_each(|below| write(below, dir))
}

/// Help text as roff, with its lines kept. clap_mangen would fill the columns of the examples into one paragraph.
fn verbatim(text: &str) -> String {
    let line = |(number, line): (usize, &str)| {
        let is_heading = line.starts_with(char::is_uppercase) && line.chars().all(|c| c.is_uppercase() || c == ' ');
        let escaped = line.replace('\\', r"\e").replace('-', r"\-").replace('\'', r"\(aq").replace('`', r"\(ga");
        match number {
            _ if is_heading => format!(".SH {line}\n.nf\n"),
            0 => format!(".SH NOTES\n.nf\n\\&{escaped}\n"),
            _ => format!("\\&{escaped}\n"),
        }
    };
    text.lines().enumerate().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_listed_command_has_a_page_with_its_flags_and_examples() {
        let dir = tempfile::tempdir().expect("a directory");
        write_all(dir.path()).expect("writes");
        let transcripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../transcripts/help");
        let count = |dir: &Path| std::fs::read_dir(dir).expect("a directory").count();
        assert_eq!(count(dir.path()), count(&transcripts));
        let page = std::fs::read_to_string(dir.path().join("ctl-source-add.1")).expect("a page");
        assert!(page.contains(r"\-\-branch") && page.contains(".SH EXAMPLES\n.nf\n"), "{page}");
    }

    #[test]
    fn a_line_is_never_read_as_a_request() {
        assert_eq!(
            verbatim(".env is read\nEXIT CODES\n  a\\b"),
            ".SH NOTES\n.nf\n\\&.env is read\n.SH EXIT CODES\n.nf\n\\&  a\\eb\n"
        );
    }
}
