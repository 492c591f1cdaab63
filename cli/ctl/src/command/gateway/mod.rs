//! `ctl gateway`: the settings, the local authority's certificate, and another try at failed orders. Named middlewares
//! are in `middleware`, and the DNS zone is in `zone`.

mod middleware;
pub mod zone;

use std::collections::BTreeMap;

use proto::route::{SECRET_SETTINGS, ZONE};
use proto::v1;

use crate::args::{DataOutput, GatewayCommand};
use crate::exit::{Exit, Failure, cannot};
use crate::output::table::Table;
use crate::session::Session;
use crate::stored;

pub async fn run(session: &mut Session, command: &GatewayCommand) -> Result<Exit, Failure> {
    match command {
        GatewayCommand::Middleware(command) => middleware::run(session, command).await?,
        GatewayCommand::Settings { changes, output } => settings(session, changes, *output).await?,
        GatewayCommand::Root => match session.client().await?.gateway("", "").await?.root_certificate.as_str() {
            "" => {
                return Err(Failure::refused("the gateway has no local CA (certificate authority) yet")
                    .hint("the local CA is created when you add the first HTTPS route"));
            }
            pem => session.terminal.print(pem)?,
        },
        GatewayCommand::Retry => {
            let client = session.client().await?;
            let acme = client.gateway("", "").await?.settings.remove_entry("acme");
            let request = v1::ConfigureGatewayRequest { request: None, settings: acme.into_iter().collect() };
            let has_failed = client.call(request).await?.changed;
            session.terminal.line(if has_failed {
                "retrying the failed certificate orders"
            } else {
                "no certificate order has failed"
            })?;
        }
    }
    Ok(Exit::Done)
}

async fn settings(session: &mut Session, changes: &[(String, String)], output: DataOutput) -> Result<(), Failure> {
    let mut changes = BTreeMap::from_iter(changes.iter().cloned());
    if let Some(roots) = changes.get_mut("acme-roots")
        && let Some(path) = roots.strip_prefix('@')
    {
        *roots =
            std::fs::read_to_string(path).map_err(|error| Failure::usage(format!("cannot read {path}: {error}")))?;
    }
    for (name, value) in
        changes.iter_mut().filter(|(name, value)| SECRET_SETTINGS.contains(&name.as_str()) && *value != "off")
    {
        *value = read_secret(session, name, value)?;
    }
    let client = session.client().await?;
    let before = if changes.contains_key(ZONE) { client.gateway("", "").await? } else { Default::default() };
    let changed = Vec::from_iter(changes.keys().cloned());
    if !changes.is_empty() {
        client.call(v1::ConfigureGatewayRequest { request: None, settings: changes }).await?;
    }
    let gateway = client.gateway("", "").await?;
    show_settings(session, &gateway, &changed, output)?;
    session.terminal.notes(zone::notes_on_leaving(&before, &gateway));
    session.terminal.server_notes(gateway.zone.iter().flat_map(|zone| &zone.warnings));
    if gateway.zone.iter().flat_map(|zone| &zone.name_servers).any(|server| !server.delegated) {
        session.terminal.say(
            "create the records that were not found at your DNS provider, and open port 53 for UDP and TCP on those \
             nodes. Then check them with `ctl doctor`",
        );
    }
    Ok(())
}

/// After a change, the table has only the settings that were named.
fn show_settings(
    session: &mut Session,
    gateway: &v1::GetGatewayResponse,
    changed: &[String],
    output: DataOutput,
) -> Result<(), Failure> {
    if let Some(format) = output.format {
        let mut all = serde_json::json!({"kind": "GatewaySettings", "settings": gateway.settings});
        gateway.zone.iter().for_each(|status| all["zone"] = zone::to_json(status));
        return Ok(session.terminal.print(&format.render(&all))?);
    }
    let mut table = Table::new(&["SETTING", "VALUE"]);
    for (name, value) in
        gateway.settings.clone().into_iter().filter(|(name, _)| changed.is_empty() || changed.contains(name))
    {
        table.row(vec![name.into(), if value.contains('\n') { "(PEM)".into() } else { value.into() }]);
    }
    let records = gateway.zone.iter().filter(|status| !status.name_servers.is_empty()).map(zone::records);
    Ok(session.terminal.print(&Vec::from_iter([table.render(None)].into_iter().chain(records)).join("\n"))?)
}

/// A command line can be seen by all users of the machine, so the secret itself is not taken there.
fn read_secret(session: &Session, setting: &str, given: &str) -> Result<String, Failure> {
    const KEY_MAX_BYTES: usize = 4_096;
    let bytes = match given.strip_prefix('@') {
        None => {
            let hint = format!("write {setting}=@FILE, or {setting}=@- for standard input");
            return Err(Failure::usage(format!("`{setting}` is a secret, so it must be read from a file")).hint(hint));
        }
        Some("-") => stored::read(std::io::stdin().lock(), KEY_MAX_BYTES, "standard input")?,
        Some(name) => {
            let path = session.dir.join(name);
            stored::read(std::fs::File::open(&path).map_err(cannot("read", &path))?, KEY_MAX_BYTES, name)?
        }
    };
    Ok(crate::token_text::decoded(&bytes)?.trim().to_owned())
}
