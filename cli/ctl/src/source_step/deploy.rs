//! Applies the checkout as `ctl apply` does, with the attempt's token and with nobody to ask. Runs in the jail.

use std::path::Path;
use std::time::Duration;

use proto::hint::CommandLine;
use proto::id::ProjectName;
use proto::join_token::{JoinToken, TokenKind};
use proto::peer::{Remote, Trust};
use proto::preview::group_of;
use proto::release_source::ReleaseSource;
use proto::source::{apply_command, directory_mode};
use proto::{command, v1};

use super::jail::of_node;
use super::surprises::{self, Checkout};
use super::{build_secrets, needs, routes};
use crate::args::{ManifestArgs, ShipArgs, Waiting};
use crate::bare_dockerfile;
use crate::client::Client;
use crate::command::apply::{self, After, ApplyOptions};
use crate::exit::{Exit, Failure, FailureKind};
use crate::manifest_loader;
use crate::output::Terminal;
use crate::preview_loader;
use crate::session::Session;
use crate::wait;

/// A newer commit waits for the rollout, so it cannot be much longer.
const ROLLOUT_WITHIN: Duration = Duration::from_secs(30 * 60);

pub(super) fn run(
    terminal: Terminal,
    project: &ProjectName,
    checkout: &Checkout,
    step: &v1::DeployStep,
    branch: &str,
    subject: &str,
) -> Result<(), Failure> {
    let (commit, branch, subject) = (step.commit.clone(), branch.to_owned(), subject.to_owned());
    let source = ReleaseSource { commit, branch, subject, dirty: Some(false), message: String::new() }.bounded();
    let mut session = checkout.session(terminal, step, &source);
    if step.release.is_none() && !session.dir.is_dir() {
        return Err(checkout.explain(step, Failure::refused(format!("the commit has no directory {}", step.directory))));
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(of_node("start ctl"))?;
    let ended = runtime.block_on(Box::pin(async {
        let client = connect(step).await?;
        let exit = match step.release {
            Some(release) => {
                if !step.parent.is_empty() {
                    wait::preview::until_data(&mut session.terminal, &client, project.as_str(), ROLLOUT_WITHIN).await?;
                }
                Box::pin(await_rollout(&mut session, &client, project, release)).await
            }
            None => match Box::pin(apply(&mut session, &client, project, checkout, step, source)).await {
                Err(failure) if matches!(failure.exit, Exit::Refused | Exit::Usage) => {
                    Err(Box::pin(needs::add_to(failure, &mut session, &client, project, checkout, step)).await)
                }
                ended => ended,
            },
        }?;
        if exit == Exit::Done && step.is_strict {
            Box::pin(routes::until_served(&mut session.terminal, &client, project, step)).await?;
        }
        Ok::<_, Failure>(exit)
    }));
    runtime.shutdown_background();
    match ended {
        Ok(Exit::Done) => Ok(()),
        Ok(_) => Err(Failure::new(Exit::Unreachable, "ctl was interrupted")),
        // Unlike a call that has timed out, a rollout that has is not waited for again.
        Err(failure) if failure.kind == FailureKind::WaitTimedOut => {
            Err(Failure { exit: Exit::Refused, hints: Vec::new(), ..failure })
        }
        Err(failure) => Err(with_hints_for_admin(failure, project, step)),
    }
}

/// `ctl apply` names its own flags, and a source has none of those that could lose data.
fn with_hints_for_admin(mut failure: Failure, project: &ProjectName, step: &v1::DeployStep) -> Failure {
    let advice = match failure.kind {
        FailureKind::LeavesData if !step.parent.is_empty() => {
            "close the pull request, and open it again, so that it gets a new preview".to_owned()
        }
        FailureKind::LeavesData => {
            let apply = apply_command(project, &step.files, &step.profiles, &step.directory_modes);
            format!("an admin must decide this, with `{apply}` in a clone of this commit")
        }
        FailureKind::DirectoryMode => {
            let present = step.directory_modes.iter().map(|mode| command!("--directory {}", mode));
            let source = if step.parent.is_empty() { project.as_str() } else { &step.parent };
            let set = CommandLine::from_iter([command!("ctl source set {}", source)].into_iter().chain(present));
            format!("an admin must decide this, with `{set} --directory PATH=MODE`")
        }
        _ => return failure,
    };
    failure.hints.insert(0, advice);
    failure
}

async fn connect(step: &v1::DeployStep) -> Result<Client, Failure> {
    let token = JoinToken::read(&step.api_token, TokenKind::Program);
    let token = token.map_err(|error| Failure::refused(format!("the attempt's token is invalid: {error}")))?;
    let remote = Remote::new(step.servers.clone(), token.cluster, Trust::Pin(token.pin), None);
    Ok(Client::with_token(remote, &step.api_token).await?)
}

async fn has_default_file(
    session: &Session,
    client: &Client,
    project: &ProjectName,
    checkout: &Checkout,
    step: &v1::DeployStep,
) -> Result<bool, Failure> {
    let deployment = client.deployment(project.as_str()).await?.unwrap_or_default();
    Ok(match needs::default_file(session, &checkout.dir, step, &deployment) {
        Some(file) if file == Path::new(compose::DOCKERFILE) && deployment.release.is_some() => {
            !bare_dockerfile::has_routes_of_file(client, project.as_str()).await?
        }
        file => file.is_some(),
    })
}

async fn apply(
    session: &mut Session,
    client: &Client,
    project: &ProjectName,
    checkout: &Checkout,
    step: &v1::DeployStep,
    source: ReleaseSource,
) -> Result<Exit, Failure> {
    if step.files.is_empty() && !has_default_file(session, client, project, checkout, step).await? {
        let place = if step.directory.is_empty() { String::new() } else { format!(" in {}", step.directory) };
        let failure = checkout.explain(step, Failure::refused(format!("the commit has no Compose file{place}")));
        return Err(failure.hint("add compose.yaml, or choose a file with the source's options --path and --file"));
    }
    let (file, profile) = (step.files.iter().map(Into::into).collect(), step.profiles.clone());
    let manifest = ManifestArgs { file, profile, project: Some(project.to_string()), ..Default::default() };
    let options = manifest_loader::options(session, &manifest)?;
    let explain = |failure| checkout.explain(step, failure);
    let (mut loaded, owner, preview_id) = match step.parent.parse::<ProjectName>() {
        Ok(parent) => {
            let (loaded, terms) =
                Box::pin(preview_loader::load(session, client, options, &parent, project)).await.map_err(explain)?;
            (loaded, group_of(&parent).map_err(Failure::refused)?, Some(terms.id.0))
        }
        Err(_) => {
            let stored = manifest_loader::stored_variables(session, client, project.clone()).await?;
            (manifest_loader::Checkout(Some(stored)).load(&options).map_err(explain)?, project.clone(), None)
        }
    };
    crate::confined_builds::all(&mut loaded, &owner, "a Git source")?;
    surprises::judge(&mut session.terminal, &loaded, &owner, checkout, step.is_strict)?;
    Box::pin(build_secrets::fill(client, project, &mut loaded)).await?;
    let directories = step.directory_modes.iter().map(|text| directory_mode(text)).collect::<Result<_, _>>();
    let ship = ShipArgs {
        // Otherwise an image of that name from a registry would win over the commit.
        build: true,
        limit_builds: true,
        source_node: Some(step.node.clone()),
        is_strict_source: step.is_strict,
        rebuilds: step.rebuilds,
        directories: directories.map_err(Failure::refused)?,
        ..Default::default()
    };
    let waiting = Waiting { no_wait: false, timeout: ROLLOUT_WITHIN };
    let options = ApplyOptions {
        waiting,
        prune: preview_id.is_some(),
        preview_id,
        expected_release: None,
        after: After::Return,
        cluster_since_unix_ms: None,
    };
    Box::pin(apply::send(session, client, loaded, &ship, Some(source), options)).await
}

/// For an attempt whose first ctl was lost after it had made its release.
async fn await_rollout(
    session: &mut Session,
    client: &Client,
    project: &ProjectName,
    release: u64,
) -> Result<Exit, Failure> {
    session.terminal.say(&format!("waiting for release {release} again, after an interruption"));
    Box::pin(wait::until_started_services_serve(session, client, project.as_str(), Some(release), ROLLOUT_WITHIN)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_for_an_admin_follows_the_kind_and_not_the_hints() {
        let hints = |kind| {
            let failure = Failure::refused("no").of_kind(kind).hint("./--leave-data is a --directory");
            with_hints_for_admin(failure, &"shop".parse().unwrap(), &v1::DeployStep::default()).hints.len()
        };
        assert_eq!([FailureKind::Other, FailureKind::DirectoryMode, FailureKind::LeavesData].map(hints), [1, 2, 2]);
    }
}
