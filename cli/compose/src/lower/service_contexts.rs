//! `build.additional_contexts` of the form `service:NAME`, which become the image that this service builds.
//!
//! As in Compose, the service's profile need not be active. Called by `lower`, once all services are converted.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::build::{BuildContext, BuildSpec};
use proto_model::id::ServiceName;
use proto_model::limits::SERVICES_PER_PROJECT_MAX;

use super::{Declared, build, images};
use crate::context::{Context, Field};
use crate::tree::{Mark, Node, Value, shorten};

type Builds = BTreeMap<ServiceName, BuildSpec>;
/// The services whose images each build uses, and where that is written.
type Uses = BTreeMap<ServiceName, Vec<(ServiceName, Mark)>>;

/// Also adds the builds of the inactive services that are used, or whose images are among the `mounted` ones.
pub fn resolve(
    cx: &mut Context<'_>,
    root: &Node,
    mut builds: Builds,
    mounted: &BTreeSet<String>,
    declared: &Declared<'_>,
) -> Builds {
    let inactive = std::mem::take(&mut cx.left_out_builds);
    for (name, node) in inactive.iter().filter_map(|(name, node)| Some((name.parse::<ServiceName>().ok()?, node))) {
        let image = match node.child("image").map(|image| &image.value) {
            Some(Value::Scalar(image)) => image.text.clone(),
            _ => declared.project.map(|project| format!("{project}-{}", name.in_dns())).unwrap_or_default(),
        };
        if mounted.contains(name.as_str()) || mounted.contains(image.trim_end_matches(":latest")) {
            builds.extend(of_inactive(cx, &name, node, declared).map(|build| (name, build)));
        }
    }
    let (mut uses, mut open) = (Uses::new(), Vec::from_iter(builds.keys().cloned()));
    while let Some(user) = open.pop() {
        let active = ["services", "jobs"].iter().find_map(|section| root.child(section)?.child(user.as_str()));
        let node = active.or(inactive.get(user.as_str()));
        let marks = node.and_then(|node| node.child("build")?.child("additional_contexts")).map(Node::name_marks);
        let mut contexts = builds[&user].contexts.clone();
        for (key, context) in &mut contexts {
            let BuildContext::Remote(url) = context else { continue };
            let Some(written) = url.strip_prefix("service:") else { continue };
            // An implied service has a copy of another's build, whose problems are reported there.
            let at = node.map(|node| *marks.as_ref().and_then(|marks| marks.get(key.as_str())).unwrap_or(&node.at));
            let name = written.parse::<ServiceName>().ok();
            if let Some((name, node)) = name.as_ref().zip(inactive.get(written))
                && !builds.contains_key(name)
                && let Some(build) = of_inactive(cx, name, node, declared)
            {
                if builds.len() >= SERVICES_PER_PROJECT_MAX {
                    let message = format!("the project builds more than {SERVICES_PER_PROJECT_MAX} images");
                    cx.problem(node.at, message, "split the project into several projects");
                    return builds;
                }
                builds.insert(name.clone(), build);
                open.push(name.clone());
            }
            match (name.and_then(|name| builds.get_key_value(&name)), at) {
                (Some((name, build)), _) => {
                    uses.entry(user.clone()).or_default().extend(at.map(|at| (name.clone(), at)));
                    *url = format!("docker-image://{}", build.tag());
                }
                (None, Some(at)) => refuse(cx, at, written, declared),
                (None, None) => {}
            }
        }
        builds.entry(user).and_modify(|build| build.contexts = contexts);
    }
    let mut done = BTreeSet::new();
    if let Some((cycle, at)) = uses.keys().find_map(|name| cycle(&uses, name, &mut Vec::new(), &mut done)) {
        cx.problem(at, format!("`additional_contexts` has a cycle: {cycle}"), "remove one of these contexts");
    }
    builds
}

fn of_inactive(cx: &mut Context<'_>, name: &ServiceName, node: &Node, declared: &Declared<'_>) -> Option<BuildSpec> {
    let mut keys = cx.map(&Field { path: format!("services.{name}"), at: node.at, node })?;
    let (image, field) = images::image(cx, &mut keys, name, declared);
    let build = build::build(cx, &field?, &image, declared)?;
    let platform = keys.take_filled("platform").and_then(|field| images::platform(cx, &field));
    Some(BuildSpec { platform: platform.or(build.platform), ..build })
}

fn refuse(cx: &mut Context<'_>, at: Mark, name: &str, declared: &Declared<'_>) {
    if declared.services.contains(name) || cx.left_out.contains_key(name) {
        let message = format!("the service `{}` cannot be a build context, because it has no `build`", shorten(name));
        cx.problem(at, message, "specify its image as `docker-image://NAME`");
    } else {
        cx.undefined(at, "service", name, "declare it under `services:`", declared.services.iter().copied());
    }
}

/// The first cycle that `name` leads to, as `a -> b -> a`, and where it closes.
fn cycle<'a>(
    uses: &'a Uses,
    name: &'a ServiceName,
    path: &mut Vec<&'a str>,
    done: &mut BTreeSet<&'a ServiceName>,
) -> Option<(String, Mark)> {
    let used = uses.get(name).filter(|_| done.insert(name))?;
    path.push(name.as_str());
    let found = used.iter().find_map(|(next, at)| match path.iter().position(|on| *on == next.as_str()) {
        Some(start) => Some((format!("{} -> {next}", path[start..].join(" -> ")), *at)),
        None => cycle(uses, next, path, done),
    });
    path.pop();
    found
}
