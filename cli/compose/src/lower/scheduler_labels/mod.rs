//! Jobs from the labels that swarm-cronjob and ofelia read. Called by `lower`.
//!
//! The labels stay on their service. One that cannot be translated costs its job, with a warning, and never refuses the file.

mod labels;
mod ofelia;
mod ofelia_run;
mod swarm_cronjob;

use std::collections::BTreeMap;

use proto_model::spec::VolumeSpec;

use super::model::{Declared, Service};
use crate::context::{Context, Field};
use crate::notice_kind::NoticeKind;
use crate::tree::Node;
use labels::{Label, is_true};
use ofelia_run::Project;

struct Scheduler {
    /// Also the last part of its image's name.
    name: &'static str,
    prefix: &'static str,
    /// The label, after the prefix, that must be true.
    switch: &'static str,
    /// The key of a service in which it looks for labels.
    place: &'static str,
}

const SWARM_CRONJOB: Scheduler =
    Scheduler { name: "swarm-cronjob", prefix: "swarm.cronjob.", switch: "enable", place: "deploy.labels" };
const OFELIA: Scheduler = Scheduler { name: "ofelia", prefix: "ofelia.", switch: "enabled", place: "labels" };

pub fn add_jobs(
    cx: &mut Context<'_>,
    services: &mut Vec<Service>,
    section: Option<&Field<'_>>,
    declared: &Declared<'_>,
    volumes: &BTreeMap<String, VolumeSpec>,
) {
    let Some(section) = section else { return };
    for (index, labels) in SWARM_CRONJOB.labelled(cx, services, section.node) {
        swarm_cronjob::translate(cx, &labels, index, services);
    }
    for (index, labels) in OFELIA.labelled(cx, services, section.node) {
        for definition in ofelia::definitions(cx, &labels) {
            let job = ofelia::translate(cx, definition, &services[index], &Project { services, declared, volumes });
            services.extend(job);
        }
    }
}

impl Scheduler {
    /// The index of each service whose labels are to be translated, with those labels except the switch.
    fn labelled(&self, cx: &mut Context<'_>, services: &[Service], section: &Node) -> Vec<(usize, Vec<Label>)> {
        let own = services.iter().find(|service| self.is_image(&service.spec.container.image));
        let mut labelled = Vec::new();
        for (index, service) in services.iter().enumerate() {
            let Some(node) = section.child(service.name.as_str()) else { continue };
            let mut labels = self.labels(cx, service, node);
            let Some(at) = labels.iter().map(|label| label.at).min() else { continue };
            let why = if let Some(own) = own {
                format!("the project runs its own {} as the service `{}`", self.name, own.name)
            } else if service.ignores_scheduler_labels {
                "the service has `scheduler_labels: false`".to_owned()
            } else if !labels.iter().any(|label| label.key == self.switch && is_true(&label.value)) {
                format!("the service lacks the label `{}{}=true`", self.prefix, self.switch)
            } else {
                labels.retain(|label| label.key != self.switch);
                labelled.push((index, labels));
                continue;
            };
            let text = format!("Wherry creates no job from the `{}*` labels, because {why}", self.prefix);
            cx.notice(NoticeKind::LabelsNotRead, at, text);
        }
        labelled
    }

    fn is_image(&self, image: &str) -> bool {
        image.rsplit('/').next().and_then(|last| last.split([':', '@']).next()) == Some(self.name)
    }

    /// Each gets a row in `ctl check`.
    fn labels(&self, cx: &mut Context<'_>, service: &Service, node: &Node) -> Vec<Label> {
        let mut labels = Vec::new();
        for (place, map) in [("labels", &service.spec.container.labels), ("deploy.labels", &service.spec.labels)] {
            let marks = std::cell::LazyCell::new(|| {
                place.split('.').try_fold(node, Node::child).map(Node::name_marks).unwrap_or_default()
            });
            for (name, value) in map {
                let Some(key) = name.strip_prefix(self.prefix) else { continue };
                let shown = format!("{:.160}", name.escape_debug().to_string());
                let written = marks.get(name.as_str()).copied();
                if let Some(at) = written {
                    cx.understood(format!("services.{}.{place}.{shown}", service.name), at);
                }
                let at = written.unwrap_or(service.at);
                if place == self.place {
                    labels.push(Label { shown, key: key.to_owned(), value: value.clone(), at });
                } else {
                    let text =
                        format!("the label `{shown}` has no effect under `{place}`: move it to `{}`", self.place);
                    cx.notice(NoticeKind::LabelsWithoutJob, at, text);
                }
            }
        }
        labels
    }
}
