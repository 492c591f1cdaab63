//! Compiles `wherry/v1/*.proto` without a system protoc.

use std::path::Path;

use prost::Message;
use prost_types::FileDescriptorSet;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=wherry");
    let files = [
        "wherry/v1/common.proto",
        "wherry/v1/agent.proto",
        "wherry/v1/control.proto",
        "wherry/v1/identity.proto",
        "wherry/v1/server.proto",
        "wherry/v1/recovery.proto",
        "wherry/v1/tasks.proto",
        "wherry/v1/history.proto",
        "wherry/v1/services.proto",
        "wherry/v1/projects.proto",
        "wherry/v1/alerts.proto",
        "wherry/v1/copies.proto",
        "wherry/v1/console.proto",
        "wherry/v1/export.proto",
        "wherry/v1/sources.proto",
        "wherry/v1/previews.proto",
    ];
    let descriptors = protox::compile(files, ["."])?;
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    // A server keeps this decoded from its first REST request on. Of the places in the source, it needs only the comments.
    let mut embedded = descriptors.clone();
    for source in embedded.file.iter_mut().filter_map(|file| file.source_code_info.as_mut()) {
        source.location.retain(|place| place.leading_comments.is_some());
    }
    std::fs::write(out.join("wherry_v1.bin"), embedded.encode_to_vec())?;
    write_call_types(&descriptors, &out)?;
    // `src/redacted.rs` says what is shown of those that carry keys.
    let unshown = [
        "wherry.v1.AwsSigning",
        "wherry.v1.EnrolResponse",
        "wherry.v1.FetchSealingKeyResponse",
        "wherry.v1.Login",
        "wherry.v1.MirrorListener",
        "wherry.v1.NewVariable",
        "wherry.v1.OpenIdProvider",
        "wherry.v1.Repository",
        "wherry.v1.PutChannelRequest",
        "wherry.v1.PutExportRequest",
        "wherry.v1.PutSecretRequest",
        "wherry.v1.SealVariableRequest",
        "wherry.v1.DeployStep",
        "wherry.v1.GetBuildSecretsResponse",
        "wherry.v1.GitRemote",
        "wherry.v1.InspectSourceRequest",
        "wherry.v1.MissingVariable",
        "wherry.v1.NotifySourceRequest",
        "wherry.v1.PutSourceRequest",
        "wherry.v1.PutSourceResponse",
        "wherry.v1.SourceResult",
    ];
    tonic_prost_build::configure()
        .btree_map(".")
        .bytes(".wherry.v1.StreamInput")
        .bytes(".wherry.v1.StreamOutput")
        .boxed(".wherry.v1.GetImagesAction.container")
        .boxed(".wherry.v1.SourceAction.step.inspect")
        .boxed(".wherry.v1.SourceResult.needs")
        .skip_debug(unshown)
        .compile_fds(descriptors)?;
    Ok(())
}

/// Gives `src/calls` the request and response types of each call, so that its table need not repeat the schema.
fn write_call_types(schema: &FileDescriptorSet, out: &Path) -> std::io::Result<()> {
    let has_id = |name: &str| {
        let named = schema.file.iter().flat_map(|file| &file.message_type).filter(|message| message.name() == name);
        named.flat_map(|message| &message.field).any(|field| field.type_name() == ".wherry.v1.RequestId")
    };
    let (mut aliases, mut unary) = (String::new(), String::new());
    for service in schema.file.iter().flat_map(|file| &file.service) {
        let module = service.name().to_lowercase();
        for method in &service.method {
            let call = method.name();
            let request = method.input_type().trim_start_matches(".wherry.v1.");
            let response = method.output_type().trim_start_matches(".wherry.v1.");
            aliases += &format!("pub type {call} = crate::v1::{request};\n");
            if method.client_streaming() || method.server_streaming() || request != format!("{call}Request") {
                continue;
            }
            let id = if has_id(request) { "Some(&mut self.request)" } else { "None" };
            unary += &format!(
                "impl UnaryRequest for v1::{request} {{
                    type Response = v1::{response};
                    const ROW: &'static Row = &{module}::{call};
                    fn id_mut(&mut self) -> Option<&mut Option<v1::RequestId>> {{ {id} }}
                }}\n"
            );
        }
    }
    std::fs::write(out.join("request_of.rs"), aliases)?;
    std::fs::write(out.join("unary_requests.rs"), unary)
}
