//! The Compose file that a directory with only a Dockerfile implies: one service with all of the project's variables.

use std::path::Path;

use proto_model::limits::MANIFEST_MAX_BYTES;
use proto_model::spec::ServiceSpec;
use proto_model::web_ports::web_among;

use crate::files::DOCKERFILE;
use crate::final_stage::FinalStage;
use crate::{Sources, encoding};

/// For messages.
pub(super) const NAME: &str = "(the service of the Dockerfile)";

pub(super) fn compose_file(sources: &dyn Sources, dir: &Path) -> String {
    let bytes = sources.read(&dir.join(DOCKERFILE), MANIFEST_MAX_BYTES).unwrap_or_default();
    let stage = FinalStage::of(&encoding::decode(&bytes).unwrap_or_default(), None);
    let exposed =
        Vec::from_iter(stage.ports.iter().copied().chain(stage.port_of_base()).chain(stage.port_of_variable()));
    // Nobody has asked to publish the port of a debugger or of metrics.
    let web = web_among(&ServiceSpec::default(), exposed.iter().copied());
    let port =
        exposed.iter().find(|port| web.contains(port)).map(|port| format!("'{port}:{port}'")).unwrap_or_default();
    let names = sources.stored().into_iter().flat_map(|stored| stored.variables.keys());
    let names = Vec::from_iter(names.map(|name| format!("'{name}'"))).join(", ");
    format!(
        "services:\n  app:\n    build: .\n    restart: unless-stopped\n    ports: [{port}]\n    \
         env_file: [{{path: .env, required: false}}]\n    environment: [{names}]\n"
    )
}
