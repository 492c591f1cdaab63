//! Builds a service's image on this machine's Docker Engine, showing the steps.
//!
//! Never pushes. Called by `submit` when the cluster is a dev cluster.

use std::path::Path;

use agent::images::garbage_collection::OwnImages;
use agent::runtime::ContainerRuntime;
use agent::runtime::build::{BuildLine, build_image};
use agent::runtime::docker::DockerRuntime;
use proto::build::BuildSpec;
use proto::id::ServiceName;

use crate::exit::Failure;
use crate::output::Terminal;
use crate::output::style::{BOLD, DIM, paint};
use crate::output::table::{cut, one_line};

/// Builds a service's image and returns its id. `agent_dir`: data directory of the agent that garbage-collects it.
pub async fn image(
    terminal: &mut Terminal,
    (docker, agent_dir): (&str, Option<&Path>),
    service: &ServiceName,
    build: &BuildSpec,
) -> Result<String, Failure> {
    let runtime = DockerRuntime::new(docker);
    let width = terminal.progress_width();
    let live = terminal.live;
    let before = runtime.images().await;
    let built = build_image(&runtime, build.clone(), |line| show(terminal, width, &line)).await;
    let id = built.map_err(|e| failed(service, &e.to_string()))?;
    if live {
        terminal.say_inline("\r\x1b[2K");
    }
    if let Some(dir) = agent_dir {
        OwnImages::of(dir).note_new(&id, before);
    }
    Ok(id)
}

/// The id of the local image with this tag, if any.
pub async fn present(docker: &str, service: &ServiceName, tag: &str) -> Result<Option<String>, Failure> {
    let image = DockerRuntime::new(docker).image(tag).await;
    Ok(image.map_err(|e| failed(service, &e.to_string()))?.map(|image| image.id))
}

/// Shows build progress: one line updated in place on a terminal, otherwise one line per step.
fn show(terminal: &mut Terminal, width: usize, line: &BuildLine) {
    let text = match line {
        BuildLine::Step { place, instruction, is_cached } => {
            format!("  {place} {}{}", one_line(instruction), if *is_cached { " (cached)" } else { "" })
        }
        BuildLine::Output(text) => format!("      {}", one_line(text)),
        BuildLine::Notice(text) => {
            let clear = if terminal.live { "\r\x1b[2K" } else { "" };
            return terminal.say(&format!("{clear}{} {text}", paint(BOLD, "note:")));
        }
    };
    if terminal.live {
        terminal.say_inline(&format!("\r\x1b[2K{}", paint(DIM, &cut(&text, width.saturating_sub(1)))));
    } else if matches!(line, BuildLine::Step { .. }) {
        terminal.say(&text);
    }
}

fn failed(service: &ServiceName, words: &str) -> Failure {
    let mut lines = words.lines().map(str::to_owned);
    let first = lines.next().unwrap_or_default();
    Failure::refused(format!("service {service}: {first}")).lines(lines).hint("nothing was applied")
}
