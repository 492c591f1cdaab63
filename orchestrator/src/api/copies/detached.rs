//! Operations that go on after their caller has left, as a browser does when its tab is closed or its phone is locked.

use futures_util::StreamExt;
use proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Response, Status};

use super::{Progressing, backups};
use crate::access::{CallContext, admit_part};
use crate::api::refusal::missing;
use crate::api::{Answer, Api};
use crate::copies::Progress;

const RESTORE_BACKUP: &str = "/wherry.v1.Copies/RestoreBackup";

/// An operation is cancelled when its stream is dropped, so a task of the server reads that to its end.
pub(super) fn if_asked(detach: bool, answer: Response<Progressing>) -> Response<Progressing> {
    if !detach {
        return answer;
    }
    let (mut messages, (sender, receiver)) = (answer.into_inner(), mpsc::unbounded_channel());
    tokio::spawn(async move {
        while let Some(message) = messages.next().await {
            let _ = sender.send(message);
        }
    });
    Response::new(Box::pin(UnboundedReceiverStream::new(receiver)))
}

impl Api {
    /// All steps are authorized first, so that signing out does not stop the restore between two volumes.
    pub(in crate::api) fn restore_all(
        &self,
        call: &CallContext,
        steps: Vec<v1::RestoreBackupRequest>,
    ) -> Answer<Progressing> {
        let steps: Vec<_> =
            steps.into_iter().map(|step| admit_part(call, RESTORE_BACKUP, step)).collect::<Result<_, _>>()?;
        if steps.is_empty() {
            return Err(missing("steps"));
        }
        self.with_progress(async move |api, progress| {
            let mut results = Vec::new();
            for (index, (call, step)) in steps.iter().enumerate() {
                match Box::pin(restore(&api, call, step.clone(), &progress)).await {
                    Ok(result) => results.push(result),
                    Err(status) => {
                        let (object, why) = (format!("backup/{:.8}", step.snapshot), status.message());
                        // Nobody may be left to read the stream.
                        let _ = api.audit_copy(call, &step.project, object, format!("failed: {why}")).await;
                        results.push(why.to_owned());
                        for (_, later) in &steps[index + 1..] {
                            results.extend(
                                later.volumes.iter().map(|key| format!("{}/{key} was not restored", later.project)),
                            );
                        }
                        return Err(Status::new(status.code(), results.join("; ")));
                    }
                }
            }
            Ok(results.join("; "))
        })
    }
}

async fn restore(
    api: &Api,
    call: &CallContext,
    step: v1::RestoreBackupRequest,
    progress: &Progress,
) -> Result<String, Status> {
    let mut messages = backups::restore(api, call, step).await?.into_inner();
    while let Some(message) = messages.next().await {
        match message? {
            last if last.done => return Ok(last.message),
            other => progress.send(other),
        }
    }
    Err(Status::unavailable("the restore has ended without a result"))
}
