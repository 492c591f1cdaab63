//! `x-wherry.auto_update`, and the notices for files that were written for Watchtower.
//!
//! The rules that the server shares are in `proto_model::spec::auto_update_problems`.

use std::collections::BTreeMap;

use proto_model::build::BuildSpec;
use proto_model::id::ServiceName;
use proto_model::image_name::{normal_name, repository};
use proto_model::spec::{AUTO_UPDATE_SCHEDULE_DEFAULT, AutoUpdate, ProjectSpec, auto_update_problems};

use super::model::Service;
use super::triggers;
use crate::context::{Context, Field, Fields};
use crate::cron::read_cron;
use crate::notice_kind::NoticeKind;
use crate::tree::{Node, Value};
use crate::words;

const KEY: &str = "auto_update";
const WATCHTOWER_LABEL: &str = "com.centurylinklabs.watchtower.";
const WATCHTOWER_IMAGES: [&str; 3] = ["containrrr/watchtower", "nickfedor/watchtower", "nicholas-fedor/watchtower"];

/// Takes the key from a service's `x-wherry`.
pub fn read(cx: &mut Context<'_>, own: &mut Fields<'_>) -> Option<AutoUpdate> {
    let Some(field) = own.take(KEY) else {
        let empty = own.field(own.entries.iter().find(|entry| entry.key == KEY)?);
        cx.empty(&empty, "write `true`, `false` or `{min_age: 7d}`");
        return None;
    };
    if let Value::Scalar(scalar) = &field.node.value
        && let Some(is_on) = words::boolean(&scalar.text)
    {
        return is_on.then(AutoUpdate::default);
    }
    let mut keys = cx.map_or(&field, "true, false or a map")?;
    let (schedule, timezone) = (keys.take("schedule"), keys.take_filled("timezone"));
    let mut setting = AutoUpdate::default();
    setting.min_age_ms = keys.take("min_age").and_then(|f| cx.duration_ms(&f)).unwrap_or(setting.min_age_ms);
    keys.finish(cx, &[]);
    if let Some(schedule) = schedule {
        setting.schedule = triggers::cron(cx, &schedule, timezone.as_ref())?;
    } else if let Some(zone) = timezone {
        let read = read_cron(AUTO_UPDATE_SCHEDULE_DEFAULT, cx.text(&zone)?);
        setting.schedule =
            read.map_err(|error| cx.problem(zone.node.at, format!("`{}`: {error}", zone.path), "")).ok()?;
    }
    Some(setting)
}

/// A `pre_start` step, or a job that labels have made of a service, is updated with the services that have its image.
pub fn follow_services(services: &mut [Service], section: Option<&Field<'_>>) {
    let asking = services.iter().filter(|service| service.spec.job.is_none());
    let settings: BTreeMap<_, _> =
        asking.filter_map(|s| Some((s.spec.container.image.clone(), s.spec.auto_update.clone()?))).collect();
    for Service { name, spec, .. } in services {
        let Some(setting) = settings.get(&spec.container.image) else { continue };
        if spec.job.is_some() {
            spec.auto_update = None;
        } else if written(section, name).is_none() {
            spec.auto_update = Some(setting.clone());
        }
    }
}

fn written<'a>(section: Option<&Field<'a>>, name: &ServiceName) -> Option<&'a Node> {
    section?.node.child(name.as_str())
}

/// Reports what the server would refuse, and images that the file builds, at the first key for each image.
pub fn check(
    cx: &mut Context<'_>,
    section: Option<&Field<'_>>,
    spec: &ProjectSpec,
    builds: &BTreeMap<ServiceName, BuildSpec>,
) {
    let mut keys = BTreeMap::new();
    for (name, service) in spec.services.iter().filter(|(_, service)| service.auto_update.is_some()) {
        if let Some(key) = written(section, name).and_then(|node| node.child("x-wherry")?.get(KEY)) {
            keys.entry(&service.container.image).or_insert((name, key.at));
        }
    }
    let problems = auto_update_problems(spec);
    for (image, (name, at)) in keys {
        let (path, normal) = (format!("services.{name}.x-wherry.{KEY}"), normal_name(image));
        if let Some((builder, _)) = builds.iter().find(|(_, it)| it.tags.iter().any(|tag| normal_name(tag) == normal)) {
            let message = format!("`{path}`: the image is built by `{builder}`, and not pulled from a registry");
            cx.problem(at, message, "remove `auto_update`; `ctl apply` builds the image");
        } else if let Some(problem) = problems.iter().find(|it| spec.services[&it.service].container.image == *image) {
            cx.problem(at, format!("`{path}`: {}", problem.message), &problem.hint);
        }
    }
}

pub fn warn_of_watchtower(cx: &mut Context<'_>, services: &[Service], section: Option<&Field<'_>>) {
    for Service { name, at, spec, .. } in services.iter().filter(|service| service.spec.job.is_none()) {
        let Some(node) = written(section, name) else { continue };
        let labels = spec.container.labels.iter().chain(&spec.labels);
        let labels =
            labels.filter_map(|(key, value)| Some((key.strip_prefix(WATCHTOWER_LABEL)?, words::boolean(value))));
        let labels = Vec::from_iter(labels.filter(|label| *label != ("enable", Some(false))));
        cx.notices.about(Some(name.as_str()));
        if WATCHTOWER_IMAGES.iter().any(|image| repository(&spec.container.image).ends_with(image)) {
            let text = "Wherry reverts Watchtower's replacements of its containers: remove this service, and \
                        set `x-wherry.auto_update` on the services that should be updated";
            cx.notice(NoticeKind::LikelyMistake, *at, text);
        } else if !labels.is_empty() && node.child("x-wherry").and_then(|own| own.get(KEY)).is_none() {
            let advice = if labels.contains(&("monitor-only", Some(true))) {
                "`ctl get images` shows which images have updates"
            } else {
                "to update the image automatically, set `x-wherry.auto_update`"
            };
            let maps = [node.child("labels"), node.child("deploy").and_then(|deploy| deploy.child("labels"))];
            let marks = maps.into_iter().flatten().flat_map(Node::name_marks);
            let first = marks.filter(|(key, _)| key.starts_with(WATCHTOWER_LABEL)).map(|(_, at)| at).min();
            let text = format!("the `{WATCHTOWER_LABEL}*` labels start nothing in Wherry: {advice}");
            cx.notice(NoticeKind::LabelsNotRead, first.unwrap_or(*at), text);
        }
    }
    cx.notices.about(None);
}
