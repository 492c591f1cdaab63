//! `ctl quota`.

use clap::{ArgGroup, Args as ClapArgs, Subcommand};
use proto::limits::MEMORY_MIN_BYTES;
use proto::pool::Pool;

use super::project::SettingsListArgs;
use crate::name::kind::NameKind;

#[derive(Debug, ClapArgs)]
#[command(after_help = QUOTA_HELP)]
pub struct QuotaArgs {
    #[command(subcommand)]
    pub command: QuotaCommand,
}

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Change a project's priority or limits; requires the admin role
    Set(QuotaSetArgs),
    /// List each project's priority, limits and quota usage
    #[command(alias = "ls")]
    List(QuotaListArgs),
}

#[derive(Debug, ClapArgs)]
pub struct QuotaListArgs {
    /// List the use of the pools that all projects share instead
    #[arg(long)]
    pub pools: bool,
    #[command(flatten)]
    pub list: SettingsListArgs,
}

#[derive(Debug, ClapArgs)]
#[command(group(ArgGroup::new("setting").required(true).multiple(true)))]
#[command(
    override_usage = "ctl quota set [OPTIONS] <PROJECT>\n       ctl quota set --all-projects --limit <POOL=SIZE>"
)]
pub struct QuotaSetArgs {
    /// The project, which does not have to exist yet
    #[arg(add = NameKind::Projects, required_unless_present = "all_projects")]
    pub project: Option<String>,
    /// The project's priority, 0 by default; when capacity is short, lower-priority projects give up resources first
    #[arg(long, value_name = "N", allow_negative_numbers = true, group = "setting")]
    pub priority: Option<i32>,
    /// The maximum number of replicas in the project, or `none`
    #[arg(long, value_name = "N", value_parser = |text: &str| limit(text, count), group = "setting")]
    pub replicas: Option<QuotaLimit>,
    /// The maximum total of the CPU limits of the project's replicas, or `none`
    #[arg(long, value_name = "N", value_parser = |text: &str| limit(text, compose::cpu_millis), group = "setting")]
    pub cpus: Option<QuotaLimit>,
    /// The maximum total of the memory limits of the project's replicas, such as 8g, or `none`
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| limit(text, memory), group = "setting")]
    pub memory: Option<QuotaLimit>,
    /// The project's share of the pool `files`, `mounted-secrets`, `images` or `registrations`, such as images=500g, or
    /// images=default; can be repeated
    #[arg(long, value_name = "POOL=SIZE", value_parser = pool_limit, group = "setting")]
    pub limit: Vec<(Pool, Option<u64>)>,
    /// Apply --limit to the sum of all projects
    #[arg(long, conflicts_with_all = ["project", "priority", "replicas", "cpus", "memory"])]
    pub all_projects: bool,
}

/// `None` removes the limit.
#[derive(Debug, Clone, Copy)]
pub struct QuotaLimit(pub Option<u64>);

fn limit(text: &str, parse: fn(&str) -> Result<u64, String>) -> Result<QuotaLimit, String> {
    (text != "none").then(|| parse(text)).transpose().map(QuotaLimit)
}

/// No container would fit into less, so the unit was probably forgotten. 0 needs none.
fn memory(text: &str) -> Result<u64, String> {
    match compose::bytes(text)? {
        bytes @ 1..MEMORY_MIN_BYTES => Err(format!(
            "that is {bytes} bytes, but a container's memory limit is at least {} MiB; write a size with a unit, such \
             as `8g`, or `none` for no quota",
            MEMORY_MIN_BYTES >> 20
        )),
        bytes => Ok(bytes),
    }
}

fn pool_limit(text: &str) -> Result<(Pool, Option<u64>), String> {
    let (pool, size) = text.split_once('=').ok_or("expected POOL=SIZE, such as images=500g")?;
    Ok((pool.parse()?, (size != "default").then(|| compose::bytes(size)).transpose()?))
}

fn count(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "expected a whole number, or `none`".to_owned())
}

const QUOTA_HELP: &str = "\
EXAMPLES
  ctl quota set shop --priority 10
  ctl quota set staging --replicas 20 --cpus 4 --memory 8g
  ctl quota list
  ctl quota set shop --limit images=500g
  ctl quota list --pools

For an autoscaled service, its `max` number of replicas counts against the
quota. Lowering a quota does not stop running containers.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memory_quota_has_room_for_a_container() {
        assert_eq!(["0", "6m", "1Gi"].map(memory), [Ok(0), Ok(6 << 20), Ok(1 << 30)]);
        for text in ["1", "16", "5m"] {
            assert!(memory(text).is_err_and(|why| why.contains("at least 6 MiB")), "{text}");
        }
    }
}
