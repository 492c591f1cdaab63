//! `profiles`: drops services and jobs that have profiles, none of them active (Compose Specification, section 15).
//!
//! One notice lists the dropped services. Called by `assemble`.

use std::collections::BTreeSet;

use super::super::tree::{Entry, Mark, Node, Value, shorten};
use crate::context::{Context, Field};
use crate::notice_kind::NoticeKind;

/// The variable with active profiles, separated by commas.
const VARIABLE: &str = "COMPOSE_PROFILES";
/// Among the profiles that are asked for, `service:NAME` stands for those of that service. No profile has such a name.
pub const PROFILES_OF_SERVICE: &str = "service:";
/// Maximum number of names in the notice about skipped services.
const SHOWN: usize = 8;

struct Skipped {
    /// `service` or `job`.
    kind: &'static str,
    name: String,
    at: Mark,
    profiles: Vec<String>,
}

/// Removes the services and jobs without an active profile. Returns all profiles that the manifest mentions.
pub fn apply(cx: &mut Context<'_>, asked: &[String], root: &mut Node) -> BTreeSet<String> {
    let (named, asked): (Vec<_>, Vec<_>) =
        asked.iter().cloned().partition(|word| word.starts_with(PROFILES_OF_SERVICE));
    let (active, implied) = (active(cx, &asked), of_services(root, &named));
    let mut known = BTreeSet::new();
    let Value::Map(top) = &mut root.value else { return known };
    let (mut left_out, mut before, mut first_section) = (Vec::new(), 0, None);
    for section in top.iter_mut() {
        let kind = match section.key.as_str() {
            "services" => "service",
            "jobs" => "job",
            _ => continue,
        };
        let Value::Map(entries) = &mut section.value.value else { continue };
        before += entries.len();
        first_section.get_or_insert(section.at);
        entries.retain_mut(|entry| {
            let profiles = taken(cx, kind, entry);
            known.extend(profiles.iter().filter(|profile| !profile.is_empty()).cloned());
            // The empty name is the profile that is active while none is chosen.
            let is_default = profiles.is_empty() || active.is_empty() && profiles.iter().any(String::is_empty);
            let wanted = is_default
                || active.contains("*")
                || profiles.iter().any(|p| active.contains(p) || implied.contains(p));
            if !wanted {
                left_out.push(Skipped { kind, name: entry.key.clone(), at: entry.at, profiles: profiles.clone() });
                cx.left_out.insert(entry.key.clone(), profiles);
                cx.left_out_builds.extend(entry.value.get("build").map(|_| (entry.key.clone(), entry.value.clone())));
            }
            wanted
        });
    }
    if asked.is_empty() && !known.is_empty() {
        cx.note_use(VARIABLE);
    }
    let Some(at) = first_section else { return known };
    say(cx, &left_out, at, before == left_out.len());
    for profile in asked.iter().flat_map(|p| p.split(',')).filter(|p| *p != "*" && !known.contains(*p)) {
        let text = format!("no service has the profile `{}`", shorten(profile));
        cx.notice(NoticeKind::UnknownProfile, Mark::default(), text);
    }
    known
}

/// As in Compose, naming a service activates its profiles, so that its dependencies in those profiles are found.
fn of_services(root: &Node, named: &[String]) -> Vec<String> {
    let sections = ["services", "jobs"].into_iter().filter_map(|section| root.get(section));
    let is_named = |entry: &&Entry| named.contains(&format!("{PROFILES_OF_SERVICE}{}", entry.key));
    let services = sections.flat_map(|section| section.value.entries()).filter(is_named);
    let lists = services.filter_map(|service| service.value.child("profiles"));
    lists.flat_map(|list| list.name_marks().into_keys()).map(str::to_owned).collect()
}

fn active(cx: &mut Context<'_>, asked: &[String]) -> BTreeSet<String> {
    // As in Compose, the variable applies only if there is no `--profile`.
    let variable = cx.env(Mark::default()).get(VARIABLE).cloned();
    cx.refuse_sealed(Mark::default(), variable.as_deref().unwrap_or_default(), "the list of active profiles");
    let variable = variable.filter(|_| asked.is_empty());
    let words = asked.iter().chain(&variable).flat_map(|profiles| profiles.split(','));
    words.map(str::trim).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// Removes a service's `profiles` key and returns its values.
fn taken(cx: &mut Context<'_>, kind: &str, entry: &mut Entry) -> Vec<String> {
    let Value::Map(keys) = &mut entry.value.value else { return Vec::new() };
    let Some(index) = keys.iter().position(|e| e.key == "profiles") else { return Vec::new() };
    let written = keys.remove(index);
    let path = format!("{kind}s.{}.profiles", shorten(&entry.key));
    cx.understood(path.clone(), written.at);
    if written.value.value == Value::Null {
        return Vec::new();
    }
    let items = cx.text_list(&Field { path: path.clone(), at: written.at, node: &written.value }).unwrap_or_default();
    for (name, at) in items.iter().filter(|(name, _)| !name.is_empty() && !is_name(name)) {
        let message = format!("`{path}`: `{}` is not a valid profile name", shorten(name));
        cx.problem(*at, message, "use letters, digits, `_`, `.` and `-`, and start with a letter or digit");
    }
    items.into_iter().map(|(name, _)| name).collect()
}

fn is_name(text: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
    text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(allowed)
}

fn say(cx: &mut Context<'_>, left_out: &[Skipped], services_at: Mark, is_all: bool) {
    let Some(Skipped { at: first, .. }) = left_out.first() else { return };
    if cx.checks_all_keys() && !is_all {
        for Skipped { kind, name, at, profiles } in left_out {
            cx.understood(format!("{kind}s.{}", shorten(name)), *at);
            let why = match &profiles[..] {
                [profile] => format!("its profile `{profile}` is not active"),
                _ => format!("none of its profiles (`{}`) is active", profiles.join("`, `")),
            };
            cx.notice(NoticeKind::InactiveProfile, *at, format!("this {kind} is skipped: {why}"));
        }
        return;
    }
    let shown = left_out
        .iter()
        .take(SHOWN)
        .map(|Skipped { name, profiles, .. }| format!("{name} (profile {})", profiles.join(" or ")));
    let mut names = shown.collect::<Vec<_>>().join(", ");
    if left_out.len() > SHOWN {
        names.push_str(&format!(", and {} more", left_out.len() - SHOWN));
    }
    if is_all {
        let message = format!("no service has an active profile: {names}");
        cx.problem(services_at, message, "use `--profile NAME`, or COMPOSE_PROFILES");
    } else {
        let text = format!("skipped services without an active profile (enable them with `--profile NAME`): {names}");
        cx.notice(NoticeKind::InactiveProfile, *first, text);
    }
}
