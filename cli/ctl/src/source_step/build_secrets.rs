//! Puts the values of sealed variables into the secrets of a source's builds. No other part of a spec gets one.

use std::collections::BTreeSet;

use compose::Loaded;
use proto::id::ProjectName;
use proto::v1;
use proto::variable::references;
use zeroize::{Zeroize, Zeroizing};

use crate::client::Client;
use crate::exit::Failure;

pub(super) async fn fill(client: &Client, project: &ProjectName, loaded: &mut Loaded) -> Result<(), Failure> {
    let secrets = loaded.builds.values().flat_map(|build| build.secrets.values());
    let names = secrets.filter_map(|secret| std::str::from_utf8(&secret.0).ok()).flat_map(references);
    let names = BTreeSet::from_iter(names.filter(|name| loaded.variables.sealed.contains_key(*name)));
    if names.is_empty() {
        return Ok(());
    }
    let (project, names) = (project.to_string(), names.into_iter().map(str::to_owned).collect());
    let mut values = client.call(v1::GetBuildSecretsRequest { project, names }).await?.values;
    for secret in loaded.builds.values_mut().flat_map(|build| build.secrets.values_mut()) {
        let Ok(mut text) = String::from_utf8(secret.0.to_vec()) else { continue };
        proto::variable::fill([&mut text], &values).map_err(Failure::refused)?;
        secret.0 = Zeroizing::new(text.into_bytes());
    }
    values.values_mut().for_each(Zeroize::zeroize);
    Ok(())
}
