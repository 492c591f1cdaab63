//! `ctl console`: serves the web console on loopback, or manages the one that is published.

mod proxy;
mod published;
mod serve;
mod sessions;

use crate::args::{ConsoleArgs, ConsoleCommand};
use crate::exit::{Exit, Failure};
use crate::session::Session;

pub async fn run(session: &mut Session, args: &ConsoleArgs) -> Result<Exit, Failure> {
    match &args.command {
        None => serve::run(session, args).await,
        Some(_) if args.no_open || args.port.is_some() => Err(Failure::usage(
            "--port and --no-open apply only to `ctl console` without a subcommand; remove these flags",
        )),
        Some(ConsoleCommand::Publish(args)) => published::publish(session, args).await,
        Some(ConsoleCommand::Link(args)) => published::link(session, args).await,
        Some(ConsoleCommand::Status) => published::status(session).await,
        Some(ConsoleCommand::Unpublish) => published::unpublish(session).await,
    }
    .map(|()| Exit::Done)
}
