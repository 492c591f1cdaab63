//! Uploads of config and secret contents. Secrets are encrypted before they are proposed to Raft.

use proto::convert::enumerated;
use proto::id::{BlobDigest, ProjectName};
use proto::limits::BLOB_MAX_BYTES;
use proto::spec::BlobKind;
use proto::sync::Mutex;
use proto::v1;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tonic::{Code, Status};
use zeroize::Zeroizing;

use super::{Api, refusal};
use crate::access::CallContext;
use crate::engine::admission::pools;
use crate::engine::reconcile::BLOB_KEPT_MS;
use crate::engine::{Command, State};
use crate::pki::seal::SealError;

/// Retryable: this server lacks the current sealing key and is fetching it in the background.
pub(super) fn unsealed(error: &SealError) -> Status {
    Status::unavailable(error.to_string())
}

const ANNOUNCED_KEPT: usize = 10_000;

/// The digests that were last asked for with `digest_only`, with their sizes: content that its caller has, and would upload.
#[derive(Debug, Clone, Default)]
pub(super) struct AnnouncedBlobs(Arc<Mutex<VecDeque<(BlobDigest, usize)>>>);

impl AnnouncedBlobs {
    pub(super) fn add(&self, digest: &BlobDigest, size: usize) {
        let mut digests = self.0.lock();
        digests.push_front((digest.clone(), size));
        digests.truncate(ANNOUNCED_KEPT);
    }

    /// Those that are `wanted`.
    pub(super) fn among(&self, wanted: impl Fn(&BlobDigest) -> bool) -> BTreeMap<BlobDigest, usize> {
        let digests = self.0.lock();
        digests.iter().filter(|(digest, _)| wanted(digest)).cloned().collect()
    }
}

pub(super) fn admit_uploads(
    state: &State,
    project: Option<&ProjectName>,
    sizes: &[(BlobDigest, usize)],
) -> Result<(), Status> {
    let problem = pools::admit_uploads(state, project, sizes);
    problem.map_or(Ok(()), |problem| Err(refusal::wrong_field(&problem.field, &problem.message, &problem.hint)))
}

// === impl Api ===

impl Api {
    pub(super) async fn store_blob(
        &self,
        call: &CallContext,
        request: v1::PutBlobRequest,
    ) -> Result<v1::PutBlobResponse, Status> {
        let kind: BlobKind = enumerated("kind", request.kind).map_err(super::changes::invalid)?;
        let content = Zeroizing::new(request.content);
        if content.len() > BLOB_MAX_BYTES {
            let message = format!("the content is {} bytes, but at most {BLOB_MAX_BYTES} are allowed", content.len());
            return Err(refusal::wrong_field("content", &message, "keep large files in a volume or in the image"));
        }
        let digest = self.sealer.digest(&self.present(), kind, &content).map_err(|e| unsealed(&e))?;
        if request.digest_only {
            self.announced.add(&digest, content.len());
            return Ok(v1::PutBlobResponse { digest: digest.0 });
        }
        self.keep_blob(call, request.request, kind, &digest, &content).await?;
        Ok(v1::PutBlobResponse { digest: digest.0 })
    }

    /// Stores a blob if it is new, or so old that it could be garbage-collected before a spec references it.
    pub(super) async fn keep_blob(
        &self,
        call: &CallContext,
        id: Option<v1::RequestId>,
        kind: BlobKind,
        digest: &BlobDigest,
        content: &[u8],
    ) -> Result<(), Status> {
        let state = self.present();
        let now = self.raft.now().unwrap_or(state.clock());
        // A restricted caller must not learn that another project has the same content.
        let project = call.author(state.version()).project;
        let own = state.blob(digest).filter(|blob| project.as_ref().is_none_or(|own| blob.uploaded_for.contains(own)));
        let known = own.is_some_and(|blob| now.since_ms(blob.put_at) < BLOB_KEPT_MS / 2);
        if !known {
            // The engine decides again, but by then the content is in the log.
            admit_uploads(&state, project.as_ref(), &[(digest.clone(), content.len())])?;
            let seal = |state: &State| {
                let content = self.sealer.seal(state.key_in_use(), kind, digest, content);
                Ok::<_, Status>(Command::PutBlob {
                    digest: digest.clone(),
                    kind,
                    content: content.map_err(|e| unsealed(&e))?,
                })
            };
            match self.change(call, id, seal(&state)?).await {
                // The key was rotated meanwhile. Retry without the request id, which would replay the rejection.
                Err(status) if status.code() == Code::Aborted => {
                    self.change(call, None, seal(&self.present())?).await?;
                }
                put => drop(put?),
            }
        }
        Ok(())
    }
}
