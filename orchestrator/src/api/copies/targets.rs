//! `PutBackupTarget`: what a target may be, and its first contact with the repository.

use proto::convert::{parsed, required};
use proto::spec::Cron;
use proto::v1;
use proto_schedule::Schedule;
use std::sync::Arc;
use tonic::Status;

use super::Progressing;
use crate::access::CallContext;
use crate::api::changes::invalid;
use crate::api::refusal::{check_name, missing, wrong_field};
use crate::api::{Answer, Api};
use crate::copies::sealed_text;
use crate::engine::Command;
use crate::engine::copies::backup::NETWORK_SCHEMES;
use crate::engine::model::copies::{BackupTarget, CopyChange};
use crate::pki::salt::salted;

const LOCATION_MAX_BYTES: usize = 1_024;
const REPOSITORY_MAX_BYTES: usize = 32 << 10;
const PROJECTS_MAX: usize = 1_000;
const HOST_SCHEMES: [&str; 3] = ["sftp:", "rclone:", "/"];
/// Those of restic's back ends. Others, such as `LD_PRELOAD` or `RESTIC_PASSWORD_COMMAND`, would run programs as root.
const VARIABLES: [&str; 7] = ["AWS_", "B2_", "AZURE_", "GOOGLE_", "OS_", "ST_", "RESTIC_REST_"];

pub(super) async fn put(api: &Api, call: Arc<CallContext>, request: v1::PutBackupTargetRequest) -> Answer<Progressing> {
    let v1::PutBackupTargetRequest { name, repository, projects, state_schedule, state_keep, replace } = request;
    let repository = repository.ok_or_else(|| missing("repository"))?;
    check(&name, &repository)?;
    if projects.len() > PROJECTS_MAX {
        return Err(wrong_field("projects", &format!("has more than {PROJECTS_MAX} names"), ""));
    }
    let projects = projects.iter().map(|name| parsed("projects", name)).collect::<Result<_, _>>().map_err(invalid)?;
    let state_schedule = state_schedule.map(|cron| Cron { expression: cron.expression, timezone: cron.timezone });
    if let Some(Err(error)) = state_schedule.as_ref().map(|cron| Schedule::parse(&cron.expression, &cron.timezone)) {
        return Err(wrong_field("state_schedule", &error.to_string(), ""));
    }
    let state_keep = required("state_keep", Some(state_keep.unwrap_or_default())).map_err(invalid)?;
    if api.state_for_copies().await?.backup_target(&name).is_some() && !replace {
        return Err(Status::failed_precondition(format!(
            "the backup target `{name}` already exists; pass --replace to change it"
        )));
    }
    let location = without_password(&repository.location);
    api.with_progress(async move |api, progress| {
        progress.say(format!("opening {location}"));
        let is_new = progress.cancellable(api.copier.open_repository(repository.clone())).await?;
        if location.starts_with('/') {
            progress.warn(format!(
                "{location} must be the same network file system on every node; backups on a node's local disk \
                 are lost if that node is lost"
            ));
        }
        let repository = api.seal(&call, salted(&sealed_text(&repository))?).await?;
        let (state_backups, created_at) = Default::default();
        let target = Box::new(BackupTarget {
            location,
            repository,
            projects,
            state_schedule,
            state_keep,
            state_backups,
            created_at,
        });
        let change = Box::new(CopyChange::PutTarget { name: name.clone(), target, replace });
        api.change(&call, None, Command::ChangeCopies { change }).await?;
        Ok(format!(
            "the backup target {name} is ready, with {} repository",
            if is_new { "a new" } else { "an existing" }
        ))
    })
}

fn check(name: &str, repository: &v1::Repository) -> Result<(), Status> {
    let v1::Repository { location, password, environment } = repository;
    let is_known = NETWORK_SCHEMES.iter().chain(&HOST_SCHEMES).any(|scheme| location.starts_with(scheme));
    // Some name a file of the host, which restic would send, or take a command from.
    let is_allowed = |key: &&String| {
        let is_plain =
            key.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_') && !key.ends_with("_FILE");
        is_plain && VARIABLES.iter().any(|prefix| key.starts_with(prefix))
    };
    check_name(name)?;
    if !is_known || location.len() > LOCATION_MAX_BYTES || location.contains(char::is_control) {
        Err(wrong_field(
            "repository.location",
            "is not a restic repository",
            "specify a repository such as `s3:https://s3.example.com/bucket`",
        ))
    } else if password.trim().is_empty() || password.trim() != password {
        Err(wrong_field(
            "repository.password",
            "must not be empty, and must not begin or end with whitespace, which restic strips from password files",
            "",
        ))
    } else if let Some(key) = environment.keys().find(|key| !is_allowed(key)) {
        let hint =
            format!("variable names must not end in _FILE, and must begin with one of: {}", VARIABLES.join(", "));
        Err(wrong_field("repository.environment", &format!("cannot contain `{key:.60}`"), &hint))
    } else if sealed_text(repository).len() > REPOSITORY_MAX_BYTES
        || environment.values().chain([password]).any(|text| text.contains('\0'))
    {
        Err(wrong_field(
            "repository",
            "the password and variables must total at most 32 KiB and contain no NUL character",
            "",
        ))
    } else {
        Ok(())
    }
}

fn without_password(location: &str) -> String {
    let parts = location.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?.1)));
    parts.map_or_else(|| location.to_owned(), |(scheme, rest)| format!("{scheme}://{rest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_cannot_name_programs_and_shows_no_password() {
        let is_taken = |location: &str, variable: &str| {
            let environment = [(variable.to_owned(), "x".to_owned())].into();
            check("far", &v1::Repository { location: location.into(), password: "p".into(), environment }).is_ok()
        };
        assert!(is_taken("s3:https://s3.test/b", "AWS_SECRET_ACCESS_KEY"));
        assert!(!is_taken("backups", "AWS_SECRET_ACCESS_KEY"));
        for variable in ["LD_PRELOAD", "RESTIC_PASSWORD_COMMAND", "AWS_SHARED_CREDENTIALS_FILE", "AWS_A=B"] {
            assert!(!is_taken("s3:https://s3.test/b", variable), "{variable}");
        }
        assert_eq!(without_password("rest:https://ada:p@s/s@far.test/a"), "rest:https://far.test/a");
    }
}
