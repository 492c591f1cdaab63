//! Which services can have `auto_update`. `ctl check` and the API both ask here, and a manual update asks for its risks.

use std::collections::BTreeMap;

use super::{
    AutoUpdate, FailureAction, MIN_AGE_MAX_MS, MountSource, ProjectSpec, PullPolicy, ScalingProblem, ServiceSpec,
};
use crate::id::ServiceName;
use crate::image_name::{has_major_version, is_data_image, tag};
use crate::limits::CHECKED_IMAGES_MAX;

/// The reason and a hint.
type Obstacle = (String, &'static str);

/// At most one problem for each image name, at the first service that has the key.
pub fn auto_update_problems(spec: &ProjectSpec) -> Vec<ScalingProblem> {
    let mut asking = BTreeMap::new();
    for (name, service) in &spec.services {
        if let Some(setting) = &service.auto_update {
            asking.entry(&service.container.image).or_insert((name, setting));
        }
    }
    let problems = asking.into_iter().enumerate().filter_map(|(index, (image, (name, setting)))| {
        let (message, hint) = if index == CHECKED_IMAGES_MAX {
            let why = format!("at most {CHECKED_IMAGES_MAX} images of a project can be updated automatically");
            (why, "split the project into several projects")
        } else {
            spec.users_of(image).find_map(|(user, service)| obstacle(spec, setting, user, service))?
        };
        Some(ScalingProblem { service: name.clone(), key: "auto_update", message, hint: hint.to_owned() })
    });
    problems.collect()
}

/// Why an update of this image may damage data beyond repair.
pub fn update_risk(spec: &ProjectSpec, image: &str) -> Option<String> {
    spec.users_of(image).find_map(|(name, service)| risk_to_data(spec, name, service)).map(|(why, _)| why)
}

fn obstacle(spec: &ProjectSpec, setting: &AutoUpdate, name: &ServiceName, service: &ServiceSpec) -> Option<Obstacle> {
    let container = &service.container;
    Some(if service.job.is_some() && service.auto_update.is_some() {
        let why = format!("`{name}` is a job, so nothing would notice a broken image and roll it back");
        (why, "remove `auto_update`; a job is updated together with a service that has the same image")
    } else if service.job.is_none() && service.auto_update.as_ref() != Some(setting) {
        let why = format!("`{name}` has the same image, and so is updated at the same time, but its setting differs");
        (why, "give all services with this image the same `auto_update`")
    } else if setting.min_age_ms > MIN_AGE_MAX_MS {
        (format!("`min_age` can be at most {} days", MIN_AGE_MAX_MS / 86_400_000), "shorten `min_age`")
    } else if container.image.contains('@') {
        ("the image name has a digest, so it never changes".to_owned(), "remove the digest, or remove `auto_update`")
    } else if container.pull == PullPolicy::Always {
        let why = format!("with the `pull_policy` of `{name}`, every apply would install the newest image at once");
        (why, "remove `pull_policy`, or remove `auto_update`")
    } else if container.pull == PullPolicy::Never {
        (format!("the `pull_policy` of `{name}` forbids pulling"), "remove `pull_policy`, or remove `auto_update`")
    } else if service.job.is_none() && service.update.on_failure != FailureAction::Rollback {
        let why = format!("with the `failure_action` of `{name}`, a broken image would not be rolled back");
        (why, "write `failure_action: rollback`, or remove `auto_update`")
    } else {
        return risk_to_data(spec, name, service);
    })
}

fn risk_to_data(spec: &ProjectSpec, name: &ServiceName, service: &ServiceSpec) -> Option<Obstacle> {
    let image = &service.container.image;
    if (service.is_database() || is_data_image(image)) && !has_major_version(image) {
        let why = format!(
            "`{name}` looks like a database, and the tag `{}` may move to a major version that cannot read its data",
            tag(image)
        );
        let hint = "choose a tag with the version that it runs now, and keep the variant, as in `postgres:17-alpine`";
        return Some((why, hint));
    }
    let mut written = service.container.mounts.iter().filter(|mount| !mount.read_only);
    let (what, hint) = written.find_map(|mount| match &mount.source {
        MountSource::Volume { name, .. } if spec.copies.get(name).is_none_or(|policy| policy.backup.is_none()) => {
            let hint = "add `x-wherry: {backup: {schedule: ..., to: TARGET}}` to the volume, or mount it with `:ro`";
            Some((format!("volume `{name}`"), hint))
        }
        MountSource::Anonymous => {
            let hint = "mount a named volume with `backup` there, and give it the `name:` from `ctl volume list` to keep \
                its data; or mount a `tmpfs` if the data is disposable";
            Some((format!("the anonymous volume at `{}`", mount.target), hint))
        }
        _ => {
            let hint = "mount the path with `:ro`, or use a named volume with `backup`. An applied `./data` keeps its data \
                as the volume `dir-data`; the files of any other path must be copied into the volume";
            Some((format!("the path `{}`", mount.data_path()?), hint))
        }
    })?;
    Some((format!("`{name}` writes to {what}, which has no backup to return to if a new image damages it"), hint))
}
