//! `ctl scale`: set how many containers services have, and wait until they have them.

use std::collections::BTreeMap;

use proto::v1;

use crate::args::ScaleArgs;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::name::{self, ResolvedName, full, plural};
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::wait::readiness::WaitGoal;
use crate::wait::{self, Awaited, WaitOutcome};

pub async fn run(session: &mut Session, args: &ScaleArgs) -> Result<Exit, Failure> {
    let typed = args.changes.iter().map(|text| parse(text)).collect::<Result<Vec<_>, _>>()?;
    let scope = manifest_loader::scope(session, &args.scope);
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    // All names are resolved before the first change is sent.
    let mut changes: Vec<(ResolvedName, u32)> = Vec::new();
    for (text, replicas) in typed {
        let found = name::find(text, &scope, &snapshot)?;
        if found.slot.is_some() {
            return Err(Failure::usage(format!("`{found}` is a single replica; only a whole service can be scaled")));
        }
        changes.push((found, replicas));
    }
    let is_autoscaled = |found: &ResolvedName| {
        snapshot.services.iter().any(|s| s.key.as_ref() == Some(&found.key) && s.scaling.is_some())
    };
    let note = match changes.iter().all(|(found, _)| is_autoscaled(found)) {
        true => "autoscaling continues from this replica count",
        false => "the next `ctl apply` restores the replica count from the Compose file",
    };
    let mut goals: BTreeMap<String, WaitGoal> = BTreeMap::new();
    for (found, replicas) in changes {
        let request = v1::ScaleServiceRequest { request: None, service: Some(found.key.clone()), replicas };
        let answer = client.call(request).await?;
        let had = snapshot.services.iter().find(|s| s.key.as_ref() == Some(&found.key)).map_or(0, |s| s.replicas);
        let words = if answer.changed { format!("{had} to {replicas}") } else { format!("{replicas}, no change") };
        session.terminal.line(&format!("{} {words}", full(&found.key)))?;
        let goal = goals.entry(found.key.project.clone()).or_insert_with(|| empty_goal(&found.key.project));
        goal.revision = goal.revision.max(answer.revision);
        goal.services.insert(found.key.service, replicas);
    }
    if args.waiting.no_wait {
        return Ok(Exit::Done);
    }
    for goal in goals.into_values() {
        let words: Vec<String> = goal.services.iter().map(|(s, n)| format!("{}/{s}={n}", goal.project)).collect();
        let total: u32 = goal.services.values().sum();
        let ended = wait::until(&mut session.terminal, &client, goal, args.waiting.timeout).await?;
        let done = matches!(ended, WaitOutcome::Done(_));
        let exit = wait::conclude(session, ended, args.waiting.timeout, Awaited::Other(&words.join(" ")))?;
        if !done {
            return Ok(exit);
        }
        session.terminal.say(&format!("scaled to {total} container{}", plural(total)));
    }
    session.terminal.say(&paint(DIM, note));
    Ok(Exit::Done)
}

fn empty_goal(project: &str) -> WaitGoal {
    WaitGoal { project: project.to_owned(), ..WaitGoal::default() }
}

fn parse(text: &str) -> Result<(&str, u32), Failure> {
    let wrong =
        || Failure::usage(format!("`{text}` must have the form SERVICE=N")).hint("for example `ctl scale web=3`");
    let (name, number) = text.split_once('=').ok_or_else(wrong)?;
    let replicas: u32 = number.parse().map_err(|_| wrong())?;
    let max = proto::limits::REPLICAS_MAX;
    if replicas > max {
        return Err(Failure::usage(format!("`{text}`: at most {max} replicas are allowed")));
    }
    name::parse(name)?;
    Ok((name, replicas))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_parse_or_are_usage_errors() {
        assert_eq!(parse("shop/web=3"), Ok(("shop/web", 3)));
        assert_eq!(parse("web=0"), Ok(("web", 0)));
        for bad in ["web", "web=", "web=-1", "web=x", "=3", "web=10001", "we b=1"] {
            assert_eq!(parse(bad).expect_err(bad).exit, Exit::Usage, "{bad}");
        }
    }
}
