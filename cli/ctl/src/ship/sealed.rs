//! Seals the local values that override sealed variables, and points the spec at them.

use std::collections::BTreeMap;
use std::sync::Arc;

use compose::{Blob, Loaded};
use proto::id::BlobDigest;
use proto::spec::ProjectSpec;
use proto::v1;
use proto::variable::sole_reference;

use crate::exit::Failure;
use crate::ship::{Purpose, Shipment};

/// The digest of each sealed variable's value in this release.
#[derive(Debug)]
pub struct SealedDigests(BTreeMap<String, BlobDigest>);

impl SealedDigests {
    /// For a plan, the server only says which digests the overrides would have.
    pub async fn of(shipment: Shipment<'_>, loaded: &Loaded) -> Result<SealedDigests, Failure> {
        let mut digests = BTreeMap::new();
        for (name, value) in &loaded.variables.sealed {
            digests.extend(value.digest().map(|digest| (name.clone(), digest.clone())));
        }
        for (name, value) in &loaded.variables.overrides {
            let request = v1::SealVariableRequest {
                project: loaded.spec.name.to_string(),
                name: name.clone(),
                value: value.as_str().to_owned(),
                digest_only: shipment.purpose == Purpose::Plan,
            };
            digests.insert(name.clone(), BlobDigest(shipment.client.call(request).await?.digest));
        }
        Ok(SealedDigests(digests))
    }

    /// A secret with `environment` is the variable's own blob, which the gateway can use too.
    pub fn of_blob(&self, blob: &Blob) -> Option<BlobDigest> {
        self.0.get(sole_reference(std::str::from_utf8(&blob.content).ok()?)?).cloned()
    }

    pub fn pinned(&self, mut spec: ProjectSpec) -> ProjectSpec {
        let services = spec.services.values_mut().filter(|service| !service.container.sealed.is_empty());
        for value in services.flat_map(|service| &mut Arc::make_mut(&mut service.container).sealed) {
            if let Some(digest) = self.0.get(&value.name) {
                value.digest = digest.clone();
            }
        }
        spec
    }
}
