//! `ctl gateway`: the settings, the local authority's certificate, and another try at failed orders. Named middlewares
//! are in `middleware`.

mod middleware;

use std::collections::BTreeMap;

use proto::route::EAB_KEY;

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
            let has_failed = client.configure_gateway(acme.into_iter().collect()).await?.changed;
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
    if let Some(key) = changes.get_mut(EAB_KEY).filter(|key| *key != "off") {
        *key = read_key(session, key)?;
    }
    let client = session.client().await?;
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

/// A command line can be seen by all users of the machine, so the key itself is not taken there.
fn read_key(session: &Session, given: &str) -> Result<String, Failure> {
    const KEY_MAX_BYTES: usize = 4_096;
    let bytes = match given.strip_prefix('@') {
        None => {
            let hint = format!("write {EAB_KEY}=@FILE, or {EAB_KEY}=@- for standard input");
            return Err(Failure::usage(format!("`{EAB_KEY}` is a secret, so it must be read from a file")).hint(hint));
        }
        Some("-") => stored::read(std::io::stdin().lock(), KEY_MAX_BYTES, "standard input")?,
        Some(name) => {
            let path = session.dir.join(name);
            stored::read(std::fs::File::open(&path).map_err(cannot("read", &path))?, KEY_MAX_BYTES, name)?
        }
    };
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}
