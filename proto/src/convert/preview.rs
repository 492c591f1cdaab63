//! The terms of a preview.

use super::{ConvertError, parsed};
use crate::preview::PreviewTerms;
use crate::revision::Revision;
use crate::v1;

impl From<PreviewTerms> for v1::PreviewTerms {
    fn from(terms: PreviewTerms) -> v1::PreviewTerms {
        let PreviewTerms { project, id, domain, login, idle_ms, port_suffixes, link } = terms;
        let ([http_port_suffix, https_port_suffix], login) = (port_suffixes, login.unwrap_or_default());
        let (project, id) = (project.to_string(), id.0);
        let link = link.map(|link| link.to_string()).unwrap_or_default();
        v1::PreviewTerms { project, id, domain, login, idle_ms, http_port_suffix, https_port_suffix, link }
    }
}

impl TryFrom<v1::PreviewTerms> for PreviewTerms {
    type Error = ConvertError;

    fn try_from(wire: v1::PreviewTerms) -> Result<PreviewTerms, ConvertError> {
        Ok(PreviewTerms {
            project: parsed("project", &wire.project)?,
            id: Revision(wire.id),
            domain: wire.domain,
            login: Some(wire.login).filter(|login| !login.is_empty()),
            idle_ms: wire.idle_ms,
            port_suffixes: [wire.http_port_suffix, wire.https_port_suffix],
            link: wire.link.parse().ok(),
        })
    }
}
