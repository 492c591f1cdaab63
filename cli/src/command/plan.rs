//! `ctl plan`: shows what applying a Compose file would do.
//!
//! Changes nothing, and any server can answer. The server simulates the apply on a copy of its state.

use proto::spec::ProjectSpec;
use proto::states::ServiceChange;
use proto::v1;

use super::submit;
use crate::args::{Format, PlanArgs};
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::output::json::{self, to_json, to_yaml};
use crate::output::plan::{PlanDetail, page};
use crate::output::style::{DIM, paint};
use crate::session::Session;

pub async fn run(session: &mut Session, args: &PlanArgs) -> Result<Exit, Failure> {
    let loaded = manifest_loader::load(session, &args.manifest)?;
    let client = session.client().await?;
    let (spec, answer) = submit::plan(session, &client, loaded, args.prune, args.take_over).await?;
    show(session, &spec, &answer, args.output.format)?;
    let is_nothing = is_nothing(&answer);
    if matches!(args.output.format, Format::Table | Format::Wide) && !is_nothing {
        suggest(session, args, answer.present_release);
    }
    let is_fine = is_nothing && answer.unplaced.is_empty();
    Ok(if args.exit_code && !is_fine { Exit::Refused } else { Exit::Done })
}

fn is_nothing(answer: &v1::PlanProjectResponse) -> bool {
    let changes = answer.changes.iter().filter(|c| !c.elsewhere).count();
    !answer.apply.as_ref().is_some_and(|a| a.changed) && changes == 0 && answer.foreseen.is_empty()
}

fn show(
    session: &mut Session,
    spec: &ProjectSpec,
    answer: &v1::PlanProjectResponse,
    form: Format,
) -> Result<(), Failure> {
    let project = spec.name.as_str();
    let text = match form {
        Format::Json => to_json(&json::Plan::of(project, answer)),
        Format::Yaml => to_yaml(&json::Plan::of(project, answer)),
        Format::Name => {
            let applied = answer.apply.clone().unwrap_or_default();
            let changed = applied.services.iter().filter(|s| s.change() != Some(ServiceChange::Unchanged));
            changed.map(|s| format!("{project}/{}\n", s.service)).collect()
        }
        Format::Table => page(project, answer, PlanDetail::Within(session.terminal.width)),
        Format::Wide => page(project, answer, PlanDetail::Whole),
    };
    Ok(session.terminal.print(&text)?)
}

/// Suggests the matching `ctl apply`, with `--expect-release` to guard against concurrent changes.
fn suggest(session: &mut Session, args: &PlanArgs, present_release: u64) {
    let mut words = vec![session.ctl(), "apply".to_owned()];
    words.extend(args.manifest.file.iter().map(|file| format!("-f {}", file.display())));
    words.extend(args.manifest.project.iter().map(|project| format!("-p {project}")));
    words.extend(args.manifest.profile.iter().map(|profile| format!("--profile {profile}")));
    if args.prune {
        words.push("--prune".to_owned());
    }
    words.push(if args.take_over { "--take-over".to_owned() } else { format!("--expect-release {present_release}") });
    session.terminal.say(&format!("\n{} {}", paint(DIM, "next:"), words.join(" ")));
}
