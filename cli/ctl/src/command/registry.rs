//! `ctl registry`: the logins with which nodes pull private images.

use proto::limits::PASSWORD_MAX_BYTES;
use proto::v1;

use crate::args::{LoginArgs, RegistryCommand};
use crate::exit::{Exit, Failure};
use crate::session::Session;
use crate::stored::{self, Item, for_whom};

pub async fn run(session: &mut Session, command: &RegistryCommand) -> Result<Exit, Failure> {
    match command {
        RegistryCommand::Login(args) => login(session, args).await,
        RegistryCommand::Logout(args) => {
            let project = args.project.as_deref().unwrap_or_default();
            let request =
                v1::RemoveLoginRequest { request: None, project: project.to_owned(), registry: args.registry.clone() };
            session.client().await?.call(request).await?;
            session.terminal.say(&format!("removed the login for {}, {}", args.registry, for_whom(project)));
            Ok(Exit::Done)
        }
        RegistryCommand::List(args) => {
            let items = |settings: v1::ProjectSettings| {
                let item = |(name, username)| Item { name, username: Some(username), ..Item::default() };
                settings.logins.into_iter().map(item).collect()
            };
            stored::list(session, args, ("LoginList", &["REGISTRY", "PROJECT", "USERNAME"]), items).await
        }
    }
}

async fn login(session: &mut Session, args: &LoginArgs) -> Result<Exit, Failure> {
    let bytes = match crate::tty::hidden_line(|| session.terminal.say_inline("Password: ")) {
        Some(typed) => typed,
        None if args.password_stdin => stored::read(std::io::stdin().lock(), PASSWORD_MAX_BYTES, "the password")?,
        None => return Err(Failure::usage("there is no terminal to ask for the password").hint("add --password-stdin")),
    };
    let mut password = crate::token_text::decoded(&bytes)?;
    password.truncate(stored::without_line_end(password.as_bytes()).len());
    let login = v1::Login { registry: args.registry.clone(), username: args.username.clone(), password };
    let project = args.project.as_deref().unwrap_or_default();
    let request = v1::PutLoginRequest { request: None, project: project.to_owned(), login: Some(login) };
    let answer = session.client().await?.call(request).await?;
    if !answer.unverified.is_empty() {
        session.terminal.notes([format!("the login could not be verified: {}", answer.unverified)]);
    }
    session.terminal.say(&format!("stored the login for {}, {}", args.registry, for_whom(project)));
    Ok(Exit::Done)
}
