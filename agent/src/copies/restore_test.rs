//! Runs the user's checks on a restored snapshot, each in a container of its own, and deletes the snapshot's files.

use proto::id::TaskId;
use proto::v1::{self, MirrorResult, TestStep};
use std::collections::BTreeMap;
use std::path::PathBuf;

use super::hooks;
use super::step::{Result, StepContext, problem};
use super::storage::{Mirror, check_file_name};
use crate::runtime::access::ScratchContainer;

pub async fn run(context: &StepContext, mirror: &Mirror, step: &TestStep) -> Result<MirrorResult> {
    let checked = async {
        step.volumes.iter().try_for_each(|name| check_file_name(name))?;
        let (dir, mut warnings) = (mirror.whole_copy(step.generation).await?.dir, Vec::new());
        let volumes = BTreeMap::from_iter(step.volumes.iter().map(|name| (name.clone(), dir.join(name))));
        for v1::TaskHook { task, hook } in &step.checks {
            let Some(hook) = hook else { continue };
            let name = format!("the check in service `{}`", hook.service);
            let ran = check(context, TaskId(*task), hook, &volumes).await;
            let doubt = ran.map_err(|why| problem(format!("{name} failed: {why}")))?;
            warnings.extend(doubt.map(|doubt| format!("{name} {doubt}")));
        }
        Ok(MirrorResult { warnings, ..MirrorResult::default() })
    };
    let checked = Box::pin(checked).await;
    // If this fails, the leader's sweep removes the rest.
    let _ = mirror.clear().await;
    checked
}

async fn check(
    context: &StepContext,
    task: TaskId,
    hook: &v1::BackupHook,
    volumes: &BTreeMap<String, PathBuf>,
) -> Result<Option<&'static str>> {
    let (access, model) = (context.access()?, hooks::container_of(context, task)?);
    let (command, user, sealed) = (hooks::command_of(hook), hook.user.clone(), access.sealed_values(&model).await?);
    let container =
        access.create_scratch(&context.identity, &ScratchContainer { model, command, user, volumes }).await?;
    let ran = async {
        let process = access.attach(&container, false, false).await?;
        context.runtime.start(&container).await?;
        hooks::until_success(process, hook, &sealed, &context.cancel).await
    };
    let ran = Box::pin(ran).await;
    if let Err(error) = access.remove_scratch(&container).await {
        tracing::warn!(%error, container, "cannot remove the container of a restore test; the agent's next start removes it");
    }
    ran
}
