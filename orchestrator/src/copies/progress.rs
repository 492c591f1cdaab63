//! The operator who follows a copy, if there is one.

use proto::v1;
use tokio::sync::mpsc::UnboundedSender;
use tonic::Status;

#[derive(Debug, Clone, Default)]
pub struct Progress(pub Option<UnboundedSender<Result<v1::CopyProgress, Status>>>);

impl Progress {
    pub fn send(&self, progress: v1::CopyProgress) {
        self.0.iter().for_each(|sender| drop(sender.send(Ok(progress.clone()))));
    }

    pub fn say(&self, message: String) {
        self.send(v1::CopyProgress { message, ..Default::default() });
    }

    pub fn warn(&self, message: String) {
        self.send(v1::CopyProgress { message, warning: true, ..Default::default() });
    }

    /// Names the volumes that keep previous content.
    pub(super) fn kept(&self, previous: Vec<String>) {
        self.send(v1::CopyProgress { message: "the data is in place".to_owned(), previous, ..Default::default() });
    }

    /// Abandons `work` when the operator leaves. Whatever is not run through this is finished all the same.
    pub fn cancellable<T>(
        &self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> impl Future<Output = Result<T, Status>> {
        let work = Box::pin(work);
        async move {
            let Some(sender) = &self.0 else { return work.await };
            tokio::select! {
                biased;
                () = sender.closed() => Err(Status::cancelled("the client disconnected")),
                done = work => done,
            }
        }
    }
}
