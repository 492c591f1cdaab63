//! The calls that store a project's variables. A sealed value becomes a blob before anything reaches the log.

use proto::compat::versions::{ADOPTED_REFERENCES, VARIABLES};
use proto::convert::parsed;
use proto::id::{BlobDigest, ProjectName};
use proto::spec::BlobKind;
use proto::v1;
use proto::variable::{
    NAME_MAX_BYTES, SELECTORS, StoredValue, VALUE_MAX_BYTES, VARIABLES_MAX, VARIABLES_MAX_BYTES, is_name,
};
use tonic::Status;

use super::Api;
use super::blobs::unsealed;
use super::changes::{changed, invalid};
use super::refusal::wrong_field;
use crate::access::CallContext;
use crate::engine::Command;
use crate::engine::model::{SettingsChange, VariablesChange};

impl Api {
    pub(super) async fn store_variables(
        &self,
        call: &CallContext,
        request: v1::ChangeVariablesRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        let project = self.project_with_variables(&request.project)?;
        check_request(&request)?;
        if request.confirm {
            let change = match self.present().version() < ADOPTED_REFERENCES {
                // Such a cluster has nothing to confirm.
                true => SettingsChange::Variables(VariablesChange::default()),
                false => SettingsChange::ConfirmVariables,
            };
            let command = Command::ChangeSettings { project: Some(project), change };
            return changed(&self.change(call, request.request, command).await?);
        }
        let env_file = Some(request.env_file.trim_start_matches("./").to_owned()).filter(|path| !path.is_empty());
        let mut change = VariablesChange { unset: request.unset.into_iter().collect(), env_file, ..Default::default() };
        for v1::NewVariable { name, value, plain } in request.set {
            let value = match plain {
                true => StoredValue::Plain(value),
                false => StoredValue::sealed(self.seal_value(call, &project, &name, &value, false).await?, &value),
            };
            change.set.insert(name, value);
        }
        let command = Command::ChangeSettings { project: Some(project), change: SettingsChange::Variables(change) };
        changed(&self.change(call, request.request, command).await?)
    }

    pub(super) async fn seal_override(
        &self,
        call: &CallContext,
        request: v1::SealVariableRequest,
    ) -> Result<v1::PutBlobResponse, Status> {
        let project = self.project_with_variables(&request.project)?;
        check_variable(&request.name, &request.value)?;
        let digest = self.seal_value(call, &project, &request.name, &request.value, request.digest_only).await?;
        Ok(v1::PutBlobResponse { digest: digest.0 })
    }

    fn project_with_variables(&self, name: &str) -> Result<ProjectName, Status> {
        if self.present().version() < VARIABLES {
            let why = "some servers are too old to store variables; upgrade them with `ctl cluster upgrade`";
            return Err(Status::failed_precondition(why));
        }
        parsed("project", name).map_err(invalid)
    }

    async fn seal_value(
        &self,
        call: &CallContext,
        project: &ProjectName,
        name: &str,
        value: &str,
        digest_only: bool,
    ) -> Result<BlobDigest, Status> {
        let digest =
            self.sealer.variable_digest(&self.present(), project.as_str(), name, value).map_err(|e| unsealed(&e))?;
        match digest_only {
            true => self.announced.add(&digest, value.len()),
            false => self.keep_blob(call, None, BlobKind::Secret, &digest, value.as_bytes()).await?,
        }
        Ok(digest)
    }
}

/// The engine checks the sums again, but by then the values are in the log.
fn check_request(request: &v1::ChangeVariablesRequest) -> Result<(), Status> {
    if request.confirm && !(request.set.is_empty() && request.unset.is_empty()) {
        return Err(wrong_field("confirm", "cannot be combined with `set` or `unset`", "send two requests"));
    }
    request.set.iter().try_for_each(|variable| check_variable(&variable.name, &variable.value))?;
    request.unset.iter().try_for_each(|name| check_variable(name, ""))?;
    let bytes: usize = request.set.iter().map(|variable| variable.name.len() + variable.value.len()).sum();
    if request.set.len().max(request.unset.len()) > VARIABLES_MAX || bytes > VARIABLES_MAX_BYTES {
        let message =
            format!("at most {VARIABLES_MAX} variables with {VARIABLES_MAX_BYTES} bytes in total are allowed");
        return Err(wrong_field("set", &message, ""));
    }
    if request.env_file.len() > NAME_MAX_BYTES || request.env_file.contains(char::is_control) {
        return Err(wrong_field("env_file", "is too long or has control characters", ""));
    }
    Ok(())
}

/// An invalid name is not repeated: it may be a password in the wrong place.
fn check_variable(name: &str, value: &str) -> Result<(), Status> {
    if !is_name(name) {
        return Err(wrong_field("name", "is not the name of a variable", "use letters, digits and `_`"));
    }
    if SELECTORS.contains(&name) {
        let message = format!("`{name}` cannot be stored, because ctl needs it to find the project");
        return Err(wrong_field("name", &message, "use `name:` in the Compose file, `-p` or `-f`"));
    }
    if value.len() > VALUE_MAX_BYTES || value.contains('\0') {
        let message = format!("`{name}` has more than {VALUE_MAX_BYTES} bytes, or a NUL character");
        return Err(wrong_field("value", &message, "store files with `ctl secret create`"));
    }
    Ok(())
}
