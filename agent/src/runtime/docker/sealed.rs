//! Fills sealed values into health checks and hooks, and hides them in the output and errors that come back.

use bollard::models::ExecConfig;
use proto::variable::{fill, references};

use super::super::sealed::SealedValues;
use super::super::{ExecOutcome, RuntimeError};
use super::DockerRuntime;

impl DockerRuntime {
    pub(super) async fn exec_filled(
        &self,
        id: &str,
        mut command: ExecConfig,
        timeout_ms: u64,
    ) -> Result<ExecOutcome, RuntimeError> {
        if command.cmd.iter().chain(&command.env).flatten().any(|text| references(text).next().is_some()) {
            let values = self.look_at(id, self.deadlines().look).await?.sealed_values();
            let texts = command.cmd.iter_mut().chain(&mut command.env).flatten();
            fill(texts, &values.0).map_err(|cause| RuntimeError::Precondition { cause })?;
        }
        let mut ran = self.exec_to_the_end(id, command, timeout_ms).await;
        match &mut ran {
            // Only the output of a failure is reported.
            Ok(ExecOutcome { exit_code: 0, .. }) => {}
            Ok(ExecOutcome { output, .. }) => self.hide_sealed(id, output).await,
            Err(error) => self.hide_sealed_in_error(id, error).await,
        }
        ran
    }

    pub(super) async fn hide_sealed_in_error(&self, id: &str, error: &mut RuntimeError) {
        if let RuntimeError::Refused { cause: text, .. } | RuntimeError::CommandTimeout { output: text, .. } = error {
            self.hide_sealed(id, text).await;
        }
    }

    /// All that must not appear in what is reported of the container's processes.
    pub(super) async fn hidden_values(&self, id: &str) -> Result<SealedValues, RuntimeError> {
        let inspected = self.look_at(id, self.deadlines().look).await?;
        let mounted = inspected.mounts.iter().map(|mount| mount.source.as_str());
        Ok(inspected.sealed_values().with_secret_files(inspected.task_label(), mounted))
    }

    async fn hide_sealed(&self, id: &str, text: &mut String) {
        if text.is_empty() {
            return;
        }
        match self.hidden_values(id).await {
            Ok(values) => values.hide_in(text),
            // Without the values, the text cannot be shown safely.
            Err(error) => *text = error.to_string(),
        }
    }
}
