//! Lists in each container the sealed variables that it refers to. Its node gets no others.

use std::sync::Arc;

use proto_model::spec::{ProjectSpec, SealedValue};
use proto_model::variable::referenced_by;

use super::super::Blob;
use crate::context::Context;

pub fn list(cx: &Context<'_>, spec: &mut ProjectSpec, blobs: &[Blob]) {
    for service in spec.services.values_mut().filter(|_| !cx.variables.sealed.is_empty()) {
        let mut names = referenced_by(&service.container, &service.health);
        let is_mounted = |blob: &&Blob| service.container.files.iter().any(|file| blob.is_for(file));
        names.extend(blobs.iter().filter(is_mounted).flat_map(Blob::references));
        let value = |name: &str| {
            let digest = cx.variables.sealed.get(name)?.digest()?.clone();
            cx.note_use(name);
            Some(SealedValue { name: name.to_owned(), digest })
        };
        let sealed = names.into_iter().filter_map(value).collect();
        Arc::make_mut(&mut service.container).sealed = sealed;
    }
}
