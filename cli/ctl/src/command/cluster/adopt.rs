//! `ctl cluster adopt`: lists what the nodes of a restored cluster run, and takes it over.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::hint::CommandLine;
use proto::v1;
use tokio::time::Instant;

use crate::args::ClusterAdoptArgs;
use crate::client::Client;
use crate::command::delete::confirm;
use crate::exit::{Exit, Failure};
use crate::output::table::{Cell, Table};
use crate::session::Session;

const POLL: Duration = Duration::from_millis(250);

pub async fn run(session: &mut Session, args: &ClusterAdoptArgs) -> Result<Exit, Failure> {
    let (client, ctl) = (session.client().await?, session.ctl());
    with(session, &client, &ctl, args).await
}

/// `ctl` is the command that reaches the same cluster as `client`.
pub(super) async fn with(
    session: &mut Session,
    client: &Client,
    ctl: &CommandLine,
    args: &ClusterAdoptArgs,
) -> Result<Exit, Failure> {
    let adoption = reports(session, client, if args.dry_run { Duration::ZERO } else { args.timeout }).await?;
    let missing = (!adoption.missing.is_empty())
        .then(|| format!("these nodes have not reported their containers yet: {}", adoption.missing.join(", ")));
    let note =
        missing.as_ref().map(|missing| format!("{missing}. When they reconnect, run `{ctl} cluster adopt` again"));
    if !adoption.paused && adoption.waiting.is_empty() {
        session.terminal.say("there is nothing to adopt");
        session.terminal.notes(note);
        return Ok(Exit::Done);
    }
    if !adoption.witnesses.is_empty() {
        session.terminal.say(&format!(
            "the servers went back to an earlier state, for example to a snapshot. A later state was seen on {}. \
             Below, that snapshot is called the backup, and its content the restored state",
            adoption.witnesses.join(", ")
        ));
    }
    session.terminal.print(&table(&adoption).render(session.terminal.width))?;
    if let Some(missing) = missing.as_ref().filter(|_| adoption.paused && !args.force && !args.dry_run) {
        return Err(Failure::new(
            Exit::TimedOut,
            format!(
                "{missing}. Containers keep running, but the cluster cannot start or stop any until `{ctl} \
                 cluster adopt` succeeds"
            ),
        )
        .hint(format!(
            "to reconnect a node, run `{ctl} token create agent > token`, and copy that file to the node. \
             There, run `wherry cluster join SERVER --token-file token`. Then run `{ctl} cluster adopt` here"
        ))
        .hint(format!("if those nodes are permanently lost, run `{ctl} cluster adopt --force`")));
    }
    session.terminal.notes(note);
    if args.dry_run {
        return Ok(Exit::Done);
    }
    if !args.yes && !confirm(session, "Adopt these services with their current configuration?", "nothing was adopted")?
    {
        return Ok(Exit::Refused);
    }
    client.call(v1::AdoptRequest { request: None, force: args.force }).await?;
    session.terminal.say("the services were adopted; the cluster accepts changes again");
    if args.force && !adoption.missing.is_empty() {
        session.terminal.say(&format!(
            "next: restore the volumes that were on {} with `{ctl} backup restore PROJECT` (for a backup in a \
             tar file, use `{ctl} volume restore VOLUME FILE --to NODE`). Then run `{ctl} node remove NODE` \
             for each lost node",
            adoption.missing.join(", ")
        ));
    }
    if adoption.paused {
        session.terminal.say(&format!(
            "next: operators, tokens, hosts and permissions that were revoked after the backup work again. Check `{ctl} \
             operator list`, `{ctl} token list`, `{ctl} get nodes` and `{ctl} permission list`, and revoke them again"
        ));
    }
    name_outdated_middlewares(session, client, ctl).await;
    let differing = adoption.services.iter().filter(|service| !service.difference.is_empty());
    let projects: BTreeSet<&str> =
        differing.flat_map(|service| &service.service).map(|key| key.project.as_str()).collect();
    if !projects.is_empty() {
        let names = Vec::from_iter(projects).join(", ");
        session.terminal.say(&format!(
            "next: apply the current Compose files of {names} again, to restore their placement and secrets. If one of \
             them was deleted after the backup, delete it again instead"
        ));
    }
    Ok(Exit::Done)
}

/// The adoption has succeeded, so a call that fails here is no error. Alerts say the same.
async fn name_outdated_middlewares(session: &mut Session, client: &Client, ctl: &CommandLine) {
    let middlewares = client.gateway("", "").await.map(|answer| answer.middlewares).unwrap_or_default();
    let outdated = Vec::from_iter(middlewares.into_iter().filter(|one| one.outdated).map(|one| one.name));
    if !outdated.is_empty() {
        session.terminal.say(&format!(
            "next: these middlewares were changed or removed after the backup, and no route can use them: {}. Import \
             the current ones with `{ctl} gateway middleware import FILE --replace`",
            outdated.join(", ")
        ));
    }
}

/// Waits until all nodes have reported, at most so long.
async fn reports(session: &mut Session, client: &Client, within: Duration) -> Result<v1::Adoption, Failure> {
    let (begun, mut said) = (Instant::now(), Vec::new());
    loop {
        let adoption = client.adoption().await?;
        if !adoption.paused || adoption.missing.is_empty() || begun.elapsed() >= within {
            return Ok(adoption);
        }
        if adoption.missing != said {
            session.terminal.say(&format!("waiting for {}", adoption.missing.join(", ")));
            said = adoption.missing;
        }
        tokio::time::sleep(POLL).await;
    }
}

fn table(adoption: &v1::Adoption) -> Table {
    let mut table = Table::new(&["SERVICE", "TASKS", "NODES", "DIFFERENCE"]);
    for adopted in &adoption.services {
        let key = adopted.service.clone().unwrap_or_default();
        let nodes = Vec::from_iter(adopted.nodes.iter().map(String::as_str).collect::<BTreeSet<_>>()).join(",");
        let name = format!("{}/{}", key.project, key.service);
        table.row([name, adopted.nodes.len().to_string(), nodes, adopted.difference.clone()].map(Cell::from).into());
    }
    table
}
