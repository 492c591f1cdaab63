//! Reads an image from the containerd image store blob by blob, through the content service that BuildKit offers.
//!
//! `docker save` streams every layer, so a changed line would cost as much time as the whole image. Here only the layers
//! that the cluster lacks are read. The classic store has no such service.

use bytes::Bytes;
use serde_json::Value;
use shipping::chunks::ChunkReader;
use shipping::saved::{Blob, SavedImage, left_out};
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use super::BuildEngine;

const READ: &str = "/containerd.services.content.v1.Content/Read";
const SILENCE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq, prost::Message)]
struct ReadRequest {
    #[prost(string, tag = "1")]
    digest: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ReadResponse {
    #[prost(bytes = "bytes", tag = "2")]
    data: Bytes,
}

#[derive(Debug, Clone)]
struct StoredBlob {
    channel: Channel,
    runtime: Handle,
    digest: String,
    size: u64,
}

/// The image with this id. Of one for several platforms, that for `arch`.
///
/// # Errors
/// If the engine does not offer its content, or the platform is not clear. `docker save` may still work.
pub async fn stored_image(engine: &dyn BuildEngine, id: &str, arch: &str) -> io::Result<SavedImage> {
    let channel = super::solve::channel(engine).await.map_err(io::Error::other)?;
    let (root, arch) =
        (StoredBlob { channel, runtime: Handle::current(), digest: id.to_owned(), size: 0 }, arch.to_owned());
    shipping::chunks::blocking(move || {
        let mut manifest: Value = serde_json::from_slice(&root.bytes()?)?;
        if let Some(listed) = manifest["manifests"].as_array() {
            let one = for_platform(listed, &arch)
                .ok_or_else(|| io::Error::other("the image's platform cannot be determined"))?;
            manifest = serde_json::from_slice(&root.described(one)?.bytes()?)?;
        }
        let layers = manifest["layers"].as_array().into_iter().flatten().map(|layer| root.described(layer).ok());
        SavedImage::of_blobs(root.digest.clone(), root.described(&manifest["config"])?, layers)
    })
    .await
}

/// The only image of an index, or its only one for `arch`. An attestation has the platform `unknown`.
fn for_platform<'a>(listed: &'a [Value], arch: &str) -> Option<&'a Value> {
    let mut images = Vec::from_iter(listed.iter().filter(|one| one["platform"]["os"] != "unknown"));
    if images.len() > 1 {
        images.retain(|one| one["platform"]["architecture"] == arch);
    }
    if let [only] = images[..] { Some(only) } else { None }
}

impl StoredBlob {
    /// Another blob of the same store, by its OCI descriptor.
    fn described(&self, descriptor: &Value) -> io::Result<Arc<dyn Blob>> {
        let both = descriptor["digest"].as_str().zip(descriptor["size"].as_u64());
        let (digest, size) =
            both.ok_or_else(|| io::Error::other("the Docker Engine sent an invalid image manifest"))?;
        Ok(Arc::new(StoredBlob { digest: digest.to_owned(), size, ..self.clone() }))
    }

    fn wait<T>(&self, answer: impl Future<Output = Result<T, Status>>) -> io::Result<T> {
        let answer = self.runtime.block_on(async { tokio::time::timeout(SILENCE_MAX, answer).await })?;
        answer.map_err(|status| match status.code() {
            Code::NotFound => left_out(&self.digest),
            _ => io::Error::other(format!("the Docker Engine cannot read the image: {}", status.message())),
        })
    }
}

impl Blob for StoredBlob {
    fn size(&self) -> u64 {
        self.size
    }

    fn open(&self) -> io::Result<Box<dyn Read>> {
        let stream = self.wait(async {
            let mut client = tonic::client::Grpc::new(self.channel.clone());
            client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            let (request, path) = (ReadRequest { digest: self.digest.clone() }, PathAndQuery::from_static(READ));
            client.server_streaming(Request::new(request), path, tonic_prost::ProstCodec::default()).await
        })?;
        let (blob, mut stream): (_, Streaming<ReadResponse>) = (self.clone(), stream.into_inner());
        Ok(Box::new(ChunkReader::new(move || Ok(blob.wait(stream.message())?.map(|next| next.data)))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_image_is_taken_from_an_index_only_if_it_is_the_one_meant() {
        let [amd, arm, attestation] = [("linux", "amd64"), ("linux", "arm64"), ("unknown", "unknown")]
            .map(|(os, arch)| json!({"platform": {"os": os, "architecture": arch}}));
        assert_eq!(for_platform(&[attestation, arm.clone()], "amd64"), Some(&arm));
        assert_eq!(for_platform(&[arm.clone(), amd.clone()], "amd64"), Some(&amd));
        assert_eq!(for_platform(&[arm.clone(), amd], "riscv64"), None);
        assert_eq!(for_platform(&[arm.clone(), arm], "arm64"), None);
    }
}
