//! The prompts of `ctl source add`.

use crate::exit::Failure;
use crate::session::Session;

/// The answer as it was typed. The end of the input ends the command.
pub(super) fn line(session: &mut Session, question: &str) -> Result<String, Failure> {
    session.terminal.say_inline(question);
    let mut answer = String::new();
    match std::io::stdin().read_line(&mut answer) {
        Ok(1..) => Ok(answer.trim_end_matches(['\r', '\n']).to_owned()),
        _ => Err(Failure::refused("the input has ended; the answers were not stored")),
    }
}

pub(super) fn confirms(session: &mut Session, question: &str, usual: bool) -> Result<bool, Failure> {
    let answer =
        line(session, &format!("{question} {} ", if usual { "[Y/n]" } else { "[y/N]" }))?.trim().to_lowercase();
    Ok(if answer.is_empty() { usual } else { answer == "y" || answer == "yes" })
}
