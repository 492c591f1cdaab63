//! `ctl console publish`, `link`, `status` and `unpublish`.

use std::path::Path;
use std::time::Duration;

use proto::states::{CertificateIssuer, RouteState};
use proto::v1;
use tokio::time::{Instant, sleep};

use crate::args::{LinkArgs, PublishArgs};
use crate::command::roles::{self, RoleFields};
use crate::exit::{Failure, cannot};
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::stored;
use crate::time::age;

const FILE_MAX_BYTES: usize = 24 << 10;
/// How long `publish` waits for a certificate before it shows that as pending.
const CERTIFICATE_WITHIN: Duration = Duration::from_secs(15);
/// Nodes have reported a port that they cannot bind by then.
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub async fn publish(session: &mut Session, args: &PublishArgs) -> Result<(), Failure> {
    if args.host.is_empty() {
        return Err(Failure::usage("cannot publish the console: the host name is empty"));
    }
    let provider = args.issuer.as_ref().map(|issuer| provider(session, args, issuer)).transpose()?;
    let client = session.client().await?;
    if !args.scopes.is_empty() {
        roles::check_servers(&client, "--scopes").await?;
    }
    let before = client.call(v1::GetPublicationRequest {}).await?;
    client.call(v1::PublishRequest { request: None, host: args.host.clone(), provider }).await?;
    let end = Instant::now() + CERTIFICATE_WITHIN;
    let now = loop {
        sleep(LOOK_EVERY).await;
        let now = client.call(v1::GetPublicationRequest {}).await?;
        if now.state() != Some(RouteState::Pending) || Instant::now() >= end {
            break now;
        }
    };
    session.terminal.print(&describe(&now))?;
    let ctl = session.ctl();
    let mut notes = vec![match now.provider {
        Some(_) => format!("register {} as the redirect URI at your identity provider", now.url),
        None => format!("to give someone access, create a sign-in link with `{ctl} console link NAME`"),
    }];
    if let (Some(earlier), None) = (before.provider, &now.provider) {
        notes.push(format!("sign-in through {} is now disabled, because --issuer was not specified", earlier.issuer));
    }
    let gateway = client.gateway("", &now.host).await?;
    if now.state() == Some(RouteState::Ready)
        && gateway
            .routes
            .iter()
            .flat_map(|route| &route.certificates)
            .any(|c| c.issuer() == Some(CertificateIssuer::Local))
    {
        notes.push(format!(
            "the console's certificate is from the cluster's own CA, which browsers do not trust; for a \
             public name, run `{ctl} gateway settings acme=letsencrypt`"
        ));
    }
    session.terminal.notes(notes);
    Ok(())
}

pub async fn unpublish(session: &mut Session) -> Result<(), Failure> {
    session.client().await?.call(v1::PublishRequest { request: None, host: String::new(), provider: None }).await?;
    session.terminal.say("the console is no longer published, and its sign-in links and sessions are no longer valid");
    Ok(())
}

pub async fn status(session: &mut Session) -> Result<(), Failure> {
    let now = session.client().await?.call(v1::GetPublicationRequest {}).await?;
    if now.url.is_empty() {
        session.terminal.say(&format!("the console is not published; run `{} console publish HOST`", session.ctl()));
        return Ok(());
    }
    Ok(session.terminal.print(&describe(&now))?)
}

/// Only the link goes to stdout, so that it can be piped.
pub async fn link(session: &mut Session, args: &LinkArgs) -> Result<(), Failure> {
    let valid_ms = u64::try_from(args.expires.as_millis()).unwrap_or(u64::MAX).max(1);
    let RoleFields { role, project, more_roles } = roles::fields(&args.role, args.project.as_deref())?;
    let (name, mut granted) = (args.name.clone(), vec![rights(&role, &project)]);
    granted.extend(args.role.iter().skip(1).map(|one| one.in_words()));
    let note = format!(
        "this link signs {name} in as {}; it can be used once and expires in {}",
        granted.join(", "),
        age(valid_ms)
    );
    let client = session.client().await?;
    if !more_roles.is_empty() {
        roles::check_servers(&client, "several roles").await?;
    }
    let link = client.call(v1::CreateLinkRequest { name, role, project, more_roles, valid_ms }).await?;
    session.terminal.line(&link.url)?;
    session.terminal.say(&paint(DIM, &note));
    for one in &args.role {
        let project = args.project.as_deref().unwrap_or(one.project_name());
        if !project.is_empty() && client.snapshot(project, 0).await.is_ok_and(|snapshot| snapshot.projects.is_empty()) {
            session.terminal.notes([format!("there is no project {project} yet")]);
        }
    }
    Ok(())
}

fn provider(session: &Session, args: &PublishArgs, issuer: &str) -> Result<v1::OpenIdProvider, Failure> {
    Ok(v1::OpenIdProvider {
        issuer: issuer.to_owned(),
        client_id: args.client_id.clone().unwrap_or_default(),
        client_secret: text_of(session, args.client_secret_file.as_deref(), "the client secret")?,
        groups_claim: args.groups_claim.clone().unwrap_or_default(),
        groups: args.group.clone(),
        scopes: args.scopes.iter().flat_map(|words| words.split_whitespace()).map(str::to_owned).collect(),
        ca: text_of(session, args.issuer_ca_file.as_deref(), "the CA certificate")?,
    })
}

fn text_of(session: &Session, path: Option<&Path>, what: &str) -> Result<String, Failure> {
    let bytes = match path {
        None => return Ok(String::new()),
        Some(path) if path == "-" => stored::read(std::io::stdin().lock(), FILE_MAX_BYTES, what)?,
        Some(path) => stored::read(
            std::fs::File::open(session.dir.join(path)).map_err(cannot("read", path))?,
            FILE_MAX_BYTES,
            what,
        )?,
    };
    let text = crate::token_text::decoded(&bytes).ok().map(|text| text.trim().to_owned());
    text.filter(|text| !text.is_empty())
        .ok_or_else(|| Failure::refused(format!("{what} is empty, or is not UTF-8 text")))
}

fn describe(now: &v1::Publication) -> String {
    let mut lines = vec![("Address", now.url.clone()), ("State", now.state.clone())];
    if !now.cause.is_empty() {
        lines.extend([("Cause", now.cause.clone()), ("Next", now.next.clone())]);
    }
    match &now.provider {
        None => lines.push(("Sign-in", "with a link from `ctl console link`".to_owned())),
        Some(provider) => {
            lines.push((
                "Sign-in",
                format!(
                    "with a link from `ctl console link`, or through {} (client id {})",
                    provider.issuer, provider.client_id
                ),
            ));
            lines.extend((!provider.scopes.is_empty()).then(|| ("Scopes", provider.scopes.join(", "))));
            lines.push(("Claim", provider.groups_claim.clone()));
            lines.extend(
                provider.groups.iter().map(|g| ("Group", format!("{}: {}", g.group, rights(&g.role, &g.project)))),
            );
        }
    }
    lines.iter().map(|(name, value)| format!("{name:9}{value}\n")).collect()
}

fn rights(role: &str, project: &str) -> String {
    format!("{role} of {}", if project.is_empty() { "all projects" } else { project })
}
