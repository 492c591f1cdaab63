//! `ctl schema`: prints the JSON Schema of the Compose files that this version accepts.

use crate::exit::{Exit, Failure};
use crate::session::Session;

pub fn run(session: &mut Session) -> Result<Exit, Failure> {
    session.terminal.print(&compose::schema())?;
    Ok(Exit::Done)
}
