//! `ctl config`: prints the resolved Compose file in canonical form, or lists parts of it.
//!
//! Never prints a secret. A cluster is asked only for stored variables. Called by `lib.rs`.

use std::fmt::Write;

use compose::{Config, Loaded};
use serde_json::{Map, Value};

use crate::args::{ConfigArgs, ConfigFormat, ConfigPart};
use crate::exit::{Exit, Failure};
use crate::manifest_loader::{self, Checkout};
use crate::output::json::to_json;
use crate::session::Session;

pub async fn run(session: &mut Session, args: &ConfigArgs) -> Result<Exit, Failure> {
    let options = manifest_loader::options(session, &args.manifest)?;
    let checkout = Checkout::if_reachable(session, &options).await;
    if args.quiet {
        let loaded = checkout.load(&options)?;
        session.terminal.notes(&loaded.notices);
        return Ok(Exit::Done);
    }
    if let Some(service) = &args.part.hash {
        let hashes = hashes(&checkout.load(&options)?, service)?;
        session.terminal.print(&hashes)?;
        return Ok(Exit::Done);
    }
    let config = compose::config(&options, &checkout, !args.no_interpolate).map_err(|p| manifest_loader::refuse(&p))?;
    session.terminal.notes(&config.notices);
    let text = match (part(&config, &args.part), args.format) {
        (Some(lines), _) => lines.iter().map(|line| format!("{line}\n")).collect(),
        (None, ConfigFormat::Yaml) => config.document.to_yaml(),
        (None, ConfigFormat::Json) => to_json(&config.document),
    };
    session.terminal.print(&text)?;
    Ok(Exit::Done)
}

/// The list selected by a flag such as `--services`; `None` to print the whole file.
fn part(config: &Config, part: &ConfigPart) -> Option<Vec<String>> {
    let names = |section: &Map<String, Value>| section.keys().cloned().collect();
    if part.services {
        Some(names(&config.document.services))
    } else if part.images {
        Some(images(config))
    } else if part.volumes {
        Some(names(&config.document.volumes))
    } else if part.networks {
        Some(names(&config.document.networks))
    } else if part.profiles {
        Some(config.profiles.iter().cloned().collect())
    } else if part.environment {
        Some(config.environment.iter().map(|(name, value)| format!("{name}={value}")).collect())
    } else {
        None
    }
}

/// Each service's image. With `build` but no `image`, the name is `PROJECT-SERVICE`.
fn images(config: &Config) -> Vec<String> {
    let project = config.name.as_ref().map(ToString::to_string).unwrap_or_default();
    let image = |(name, service): (&String, &Value)| match service.get("image").and_then(Value::as_str) {
        Some(image) => image.to_owned(),
        None => format!("{project}-{}", name.to_ascii_lowercase()),
    };
    config.document.services.iter().chain(&config.document.jobs).map(image).collect()
}

fn hashes(loaded: &Loaded, service: &str) -> Result<String, Failure> {
    let mut text = String::new();
    for (name, spec) in loaded.spec.services.iter().filter(|(name, _)| service == "*" || name.as_str() == service) {
        let _ = writeln!(text, "{name} {}", spec.container.hash());
    }
    if text.is_empty() {
        let names = loaded.spec.services.keys().map(|name| name.as_str());
        let absent = crate::name::not_found("service", service);
        return Err(crate::name::suggest(absent, service, names, "see `ctl config --services`"));
    }
    Ok(text)
}
