//! Top-level `volumes`: names, labels, drivers and options (Compose Specification, section 07).
//!
//! Drivers and permissions are checked on the node, not here. Called by `lower`.

use std::collections::BTreeMap;

use proto_model::spec::VolumeSpec;

use super::super::project::host_path;
use super::super::tree::{Value, shorten};
use super::{check_key, devices, is_docker_name, keys};
use crate::context::{Context, Field};

/// Docker's built-in volume driver.
const LOCAL: &str = "local";

pub fn declared(cx: &mut Context<'_>, section: Option<&Field<'_>>) -> BTreeMap<String, VolumeSpec> {
    let mut volumes = BTreeMap::new();
    let Some(entries) = section.and_then(|field| cx.map(field)) else { return volumes };
    for (name, field) in entries.all() {
        check_key(cx, "volume", name, field.at);
        let volume = if field.node.value == Value::Null { None } else { declared_one(cx, name, &field) };
        volumes.insert(name.to_owned(), volume.unwrap_or_default());
    }
    volumes
}

fn declared_one(cx: &mut Context<'_>, key: &str, field: &Field<'_>) -> Option<VolumeSpec> {
    let mut keys = cx.map(field)?;
    let (external, old_name) = keys.take("external").map(|f| external(cx, &f)).unwrap_or_default();
    let mut docker_name = keys.take("name").and_then(|f| {
        let text = cx.filled_text(&f)?;
        if !is_docker_name(text) {
            if proto_model::template::has_placeholder(text) {
                let message = format!("`{}`: Swarm's placeholders are not expanded in a volume's name", f.path);
                cx.problem(
                    f.node.at,
                    message,
                    "use an anonymous volume, such as `- /data`, so that each replica keeps its own volume",
                );
            } else {
                cx.mismatch(&f, "the name of a volume");
            }
        }
        Some(text.to_owned())
    });
    docker_name = docker_name.or(old_name);
    let (driver, driver_opts, labels) = (keys.take("driver"), keys.take("driver_opts"), keys.take("labels"));
    if external {
        for written in [&driver, &driver_opts, &labels].into_iter().flatten() {
            let message = format!("`{}` cannot be set on an external volume", written.path);
            cx.problem(written.at, message, "remove this key: Wherry does not create or change an external volume");
        }
    }
    let driver = driver.and_then(|f| cx.filled_text(&f)).filter(|driver| *driver != LOCAL).map(str::to_owned);
    let driver_opts = driver_opts.map(|f| options(cx, &f, driver.is_none())).unwrap_or_default();
    let labels = labels.map(|f| cx.labels(&f)).unwrap_or_default();
    // `copies` reads it, once the services are known.
    keys.take("x-wherry");
    keys.finish(cx, keys::VOLUME);
    if external && docker_name.is_none() {
        // An external volume's Docker name is its key, without the project prefix.
        docker_name = Some(key.to_owned());
    }
    Some(VolumeSpec { docker_name, external, labels, driver, driver_opts, seed: None })
}

/// Parses `external`: a boolean, or the legacy form `external: {name: ...}`.
pub(super) fn external(cx: &mut Context<'_>, field: &Field<'_>) -> (bool, Option<String>) {
    if let Value::Map(_) = field.node.value {
        let Some(mut keys) = cx.map(field) else { return (true, None) };
        let name = keys.take("name").and_then(|f| cx.filled_text(&f).map(str::to_owned));
        keys.finish(cx, &[]);
        return (true, name);
    }
    (cx.boolean(field).unwrap_or_default(), None)
}

/// A host path in `device` may be relative, as in `volumes` of a service.
fn options(cx: &mut Context<'_>, field: &Field<'_>, is_local: bool) -> BTreeMap<String, String> {
    let mut options = devices::options(cx, field);
    let binds =
        is_local && options.get("o").is_some_and(|o| o.split(',').any(|o| matches!(o.trim(), "bind" | "rbind")));
    if let Some(device) = options.get_mut("device").filter(|device| binds && !device.starts_with('/')) {
        match host_path(cx, field.node.at, device) {
            Ok(_) if cfg!(windows) => {
                let message =
                    format!("`{}.device`: `{}` is a Windows path, but nodes run Linux", field.path, shorten(device));
                cx.problem(field.at, message, "write the absolute path on the node, which begins with `/`");
            }
            Ok(path) => *device = path.to_string_lossy().into_owned(),
            Err(why) => cx.problem(field.at, format!("`{}.device`: `{}` {why}", field.path, shorten(device)), ""),
        }
    }
    options
}
