//! `ctl gateway`: the settings, the local authority's certificate, and another try at failed orders.

use std::collections::BTreeMap;

use crate::args::{DataOutput, GatewayCommand};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::table::Table;
use crate::session::Session;

pub async fn run(session: &mut Session, command: &GatewayCommand) -> Result<Exit, Failure> {
    let client = session.client().await?;
    match command {
        GatewayCommand::Settings { changes, output } => settings(session, &client, changes, *output).await?,
        GatewayCommand::Root => match client.gateway("", "").await?.root_certificate.as_str() {
            "" => {
                return Err(
                    Failure::refused("there is no local authority yet").hint("it is made with the first HTTPS route")
                );
            }
            pem => session.terminal.print(pem)?,
        },
        GatewayCommand::Retry => {
            let acme = client.gateway("", "").await?.settings.remove_entry("acme");
            let has_failed = client.configure_gateway(acme.into_iter().collect()).await?.changed;
            session.terminal.line(if has_failed { "ordering again" } else { "no order has failed" })?;
        }
    }
    Ok(Exit::Done)
}

async fn settings(
    session: &mut Session,
    client: &Client,
    changes: &[(String, String)],
    output: DataOutput,
) -> Result<(), Failure> {
    let mut changes = BTreeMap::from_iter(changes.iter().cloned());
    if let Some(roots) = changes.get_mut("acme-roots")
        && let Some(path) = roots.strip_prefix('@')
    {
        *roots =
            std::fs::read_to_string(path).map_err(|error| Failure::usage(format!("cannot read {path}: {error}")))?;
    }
    if !changes.is_empty() {
        client.configure_gateway(changes).await?;
    }
    let settings = client.gateway("", "").await?.settings;
    if let Some(format) = output.format {
        return Ok(session
            .terminal
            .print(&format.render(&serde_json::json!({"kind": "GatewaySettings", "settings": settings})))?);
    }
    let mut table = Table::new(&["SETTING", "VALUE"]);
    for (name, value) in settings {
        table.row(vec![name.into(), if value.contains('\n') { "(PEM)".into() } else { value.into() }]);
    }
    Ok(session.terminal.print(&table.render(None))?)
}
