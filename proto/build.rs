//! Compiles `wherry/v1/*.proto` without a system protoc.

use prost::Message;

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
        "wherry.v1.GitRemote",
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
        .skip_debug(unshown)
        .compile_fds(descriptors)?;
    Ok(())
}
