//! Resolves a `[PROJECT/]SERVICE[.SLOT]` argument against a cluster snapshot.
//!
//! Pure. An ambiguous name is an error that lists the candidates.

pub mod kind;
pub mod object;
pub mod runs;

use proto::names::TypedName;
use proto::{command, v1};

use crate::exit::{Exit, Failure};

/// A fully qualified service, optionally with a replica slot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvedName {
    pub key: v1::ServiceKey,
    pub slot: Option<u32>,
}

impl std::fmt::Display for ResolvedName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&full(&self.key))?;
        self.slot.map_or(Ok(()), |slot| write!(f, ".{slot}"))
    }
}

/// Formats a service as `shop/web`.
pub fn full(key: &v1::ServiceKey) -> String {
    format!("{}/{}", key.project, key.service)
}

/// Where a name without a project is looked for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scope {
    /// The project given with `-p`.
    pub asked: Option<String>,
    /// The project of the Compose file in the working directory.
    pub here: Option<String>,
}

impl Scope {
    /// The default project for unqualified names, if any.
    pub fn project(&self) -> Option<&str> {
        self.asked.as_deref().or(self.here.as_deref())
    }
}

/// Parses a name as typed.
pub fn parse(text: &str) -> Result<TypedName, Failure> {
    text.parse().map_err(|e| {
        Failure::usage(format!("`{text}` is not a valid service name: {e}"))
            .hint("use the form [PROJECT/]SERVICE[.SLOT], where SLOT is the replica number")
    })
}

/// Resolves `text` to a service, a slot, a job or a run.
pub fn find(text: &str, scope: &Scope, snapshot: &v1::Snapshot) -> Result<ResolvedName, Failure> {
    let mut typed = parse(text)?;
    let mut keys: Vec<&v1::ServiceKey> = snapshot.services.iter().filter_map(|s| s.key.as_ref()).collect();
    let runs = Vec::from_iter(runs::all(snapshot).filter(|run| text.ends_with(&run.record.name)).map(|run| run.key()));
    for run in &runs {
        if !keys.contains(&run) {
            keys.push(run);
        }
    }
    // `api-v1.2` may be the second replica of `api-v1`, or a service of that name.
    let whole = text.rsplit('/').next().unwrap_or(text);
    if let (Some(_), Ok(service)) = (typed.slot, whole.parse())
        && keys.iter().any(|key| key.service == whole)
    {
        typed = TypedName { service, slot: None, ..typed };
    }
    let explicit = typed.project.as_ref().map(|p| p.as_str());
    let key = match explicit.or(scope.project()) {
        Some(project) => in_project(project, typed.service.as_str(), &keys)?,
        None => anywhere(typed.service.as_str(), &keys)?,
    };
    let slot = typed.slot.map(|slot| slot.0);
    let found = ResolvedName { key: key.clone(), slot };
    check_slot(&found, snapshot)?;
    Ok(found)
}

fn in_project<'a>(project: &str, service: &str, keys: &[&'a v1::ServiceKey]) -> Result<&'a v1::ServiceKey, Failure> {
    if let Some(key) = keys.iter().find(|k| k.project == project && k.service == service) {
        return Ok(key);
    }
    let failure = not_found("service", &format!("{project}/{service}"));
    let elsewhere: Vec<String> = keys.iter().filter(|k| k.service == service).map(|k| full(k)).collect();
    if !elsewhere.is_empty() {
        return Err(failure.hint(format!("did you mean `{}`?", elsewhere.join("` or `"))));
    }
    if !keys.iter().any(|k| k.project == project) {
        let projects = keys.iter().map(|k| k.project.as_str());
        let absent = not_found("project", project);
        return Err(suggest(absent, project, projects, "see `ctl get projects`"));
    }
    let siblings = keys.iter().filter(|k| k.project == project).map(|k| k.service.as_str());
    Err(suggest(failure, service, siblings, &format!("see `{}`", command!("ctl get services -p {}", project))))
}

fn anywhere<'a>(service: &str, keys: &[&'a v1::ServiceKey]) -> Result<&'a v1::ServiceKey, Failure> {
    let all: Vec<&&v1::ServiceKey> = keys.iter().filter(|k| k.service == service).collect();
    match all.as_slice() {
        [one] => Ok(one),
        [] => {
            let names = keys.iter().map(|k| k.service.as_str());
            Err(suggest(not_found("service", service), service, names, "see `ctl get services`"))
        }
        several => {
            let names: Vec<String> = several.iter().map(|k| full(k)).collect();
            let message = format!("`{service}` exists in {} projects", names.len());
            Err(Failure::refused(message).hint(format!("specify one of these services: `{}`", names.join("`, `"))))
        }
    }
}

fn check_slot(found: &ResolvedName, snapshot: &v1::Snapshot) -> Result<(), Failure> {
    let Some(slot) = found.slot else { return Ok(()) };
    let of_service = |key: &Option<v1::ServiceKey>| key.as_ref() == Some(&found.key);
    let service = snapshot.services.iter().find(|s| of_service(&s.key));
    let wanted = service.map_or(0, |s| s.replicas);
    // Accept any slot of a global service: only the server knows which node has which.
    let is_global = service.is_some_and(|s| s.global);
    let exists = is_global
        || (1..=wanted).contains(&slot)
        || snapshot.tasks.iter().any(|t| of_service(&t.service) && t.slot == slot);
    if exists {
        return Ok(());
    }
    let message = format!("`{}` has no replica {slot}: it has {wanted} replica{}", full(&found.key), plural(wanted));
    Err(Failure::refused(message).hint(format!("see `{}`", command!("ctl ps {}", full(&found.key)))))
}

/// The plural suffix for `count`.
pub fn plural(count: impl TryInto<u64>) -> &'static str {
    if count.try_into().ok() == Some(1) { "" } else { "s" }
}

pub fn not_found(kind: &str, name: &str) -> Failure {
    Failure::new(Exit::Refused, format!("there is no {kind} `{name}`"))
}

/// Adds a "did you mean" hint, or the hint `otherwise` if no known name is close.
pub fn suggest<'a>(failure: Failure, typed: &str, known: impl Iterator<Item = &'a str>, otherwise: &str) -> Failure {
    match nearest(typed, known) {
        Some(near) => failure.hint(format!("did you mean `{near}`?")),
        None => failure.hint(otherwise),
    }
}

/// The closest known name within an edit distance of a third of its length. A swap of neighbours is one edit.
pub fn nearest<'a>(typed: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let judged = known.map(|name| (strsim::osa_distance(typed, name), name));
    let limit = |name: &str| (name.chars().count().max(typed.chars().count()) / 3).max(1);
    judged.filter(|(d, name)| *d <= limit(name)).min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(project: &str, service: &str) -> v1::ServiceKey {
        v1::ServiceKey { project: project.into(), service: service.into() }
    }

    fn snapshot(keys: &[(&str, &str, u32)]) -> v1::Snapshot {
        let service =
            |(p, s, n): &(&str, &str, u32)| v1::Service { key: Some(key(p, s)), replicas: *n, ..Default::default() };
        v1::Snapshot { services: keys.iter().map(service).collect(), ..Default::default() }
    }

    fn here(project: &str) -> Scope {
        Scope { asked: None, here: Some(project.into()) }
    }

    #[track_caller]
    fn check(text: &str, scope: &Scope, want: &str) {
        let cluster = snapshot(&[("shop", "web", 3), ("shop", "db", 1), ("blog", "web", 1), ("blog", "comments", 1)]);
        let got = match find(text, scope, &cluster) {
            Ok(found) => found.to_string(),
            Err(failure) => format!("{}; {}", failure.message, failure.hints.join("; ")),
        };
        assert_eq!(got, want);
    }

    #[test]
    fn names_without_a_project() {
        check("db", &Scope::default(), "shop/db");
        check(
            "web",
            &Scope::default(),
            "`web` exists in 2 projects; specify one of these services: `shop/web`, `blog/web`",
        );
        check("web", &here("blog"), "blog/web");
        check("db", &here("blog"), "there is no service `blog/db`; did you mean `shop/db`?");
        check("db", &here("new"), "there is no service `new/db`; did you mean `shop/db`?");
        let asked = Scope { asked: Some("shop".into()), here: Some("blog".into()) };
        check("web.2", &asked, "shop/web.2");
    }

    #[test]
    fn names_with_a_project() {
        check("shop/web.3", &here("blog"), "shop/web.3");
        check("shop/wbe", &here("blog"), "there is no service `shop/wbe`; did you mean `web`?");
        check("shpo/x", &Scope::default(), "there is no project `shpo`; did you mean `shop`?");
        check("zzz/x", &Scope::default(), "there is no project `zzz`; see `ctl get projects`");
        check("coments", &Scope::default(), "there is no service `coments`; did you mean `comments`?");
        check("shop/queue", &Scope::default(), "there is no service `shop/queue`; see `ctl get services -p shop`");
    }

    #[test]
    fn slots_must_exist() {
        check("shop/web.4", &Scope::default(), "`shop/web` has no replica 4: it has 3 replicas; see `ctl ps shop/web`");
        check("shop/db.0", &Scope::default(), "`shop/db` has no replica 0: it has 1 replica; see `ctl ps shop/db`");
    }

    #[test]
    fn nonsense_is_a_usage_error() {
        let failure = find("a b", &Scope::default(), &snapshot(&[])).expect_err("has a space");
        assert_eq!(failure.exit, Exit::Usage);
    }

    #[test]
    fn near_names_are_found_and_far_ones_are_not() {
        assert_eq!(strsim::osa_distance("web", "wbe"), 1);
        assert_eq!(strsim::osa_distance("kitten", "sitting"), 3);
        assert_eq!(nearest("frontned", ["frontend", "backend"].into_iter()), Some("frontend"));
        assert_eq!(nearest("web", ["database"].into_iter()), None);
    }
}
