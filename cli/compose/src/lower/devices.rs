//! Host devices, by path or through a Docker device driver (`gpus`, `deploy.resources.reservations.devices`, CDI).
//!
//! Does not check that a node has them. Called by `isolation` and `deploy`.

use proto_model::spec::{Device, DeviceRequest};

use super::super::tree::{Value, shorten};
use super::super::words;
use crate::context::{Context, Field, Fields};

/// The driver of devices with a name such as `nvidia.com/gpu=all`.
const CDI: &str = "cdi";
/// Docker's device capability for GPUs.
const GPU: &str = "gpu";

/// `devices`: by path, and by a name of the Container Device Interface.
pub fn devices(cx: &mut Context<'_>, field: &Field<'_>) -> (Vec<Device>, Vec<DeviceRequest>) {
    let (mut devices, mut ids) = (Vec::new(), Vec::new());
    for item in cx.list(field).unwrap_or_default() {
        match device(cx, &item) {
            Some(device) if is_cdi_name(&device.source) => ids.push(device.source),
            Some(device) => devices.push(device),
            None => {}
        }
    }
    let request = DeviceRequest { driver: Some(CDI.to_owned()), ids, ..DeviceRequest::default() };
    (devices, Some(request).filter(|r| !r.ids.is_empty()).into_iter().collect())
}

/// `VENDOR/CLASS=NAME`.
fn is_cdi_name(text: &str) -> bool {
    let is_word = |word: &str| word.starts_with(|c: char| c.is_ascii_alphanumeric()) && !word.contains(['/', '=']);
    let parts = text.split_once('/').and_then(|(vendor, rest)| Some((vendor, rest.split_once('=')?)));
    parts.is_some_and(|(vendor, (class, name))| is_word(vendor) && is_word(class) && is_word(name))
}

/// `SOURCE[:TARGET[:PERMISSIONS]]`, or a map of these.
fn device(cx: &mut Context<'_>, item: &Field<'_>) -> Option<Device> {
    let (source, target, permissions) = match item.node.value {
        Value::Map(_) => {
            let mut keys = cx.map(item)?;
            let (source, target, permissions) = (keys.take("source"), keys.take("target"), keys.take("permissions"));
            keys.finish(cx, &[]);
            let Some(source) = source else {
                cx.problem(
                    item.at,
                    format!("`{}` has no `source`", item.path),
                    "set `source` to the device's path on the host",
                );
                return None;
            };
            let mut text = |field: Option<Field<'_>>| field.and_then(|f| cx.filled_text(&f).map(str::to_owned));
            (text(Some(source))?, text(target), text(permissions))
        }
        _ => {
            let text = cx.filled_text(item)?;
            let mut parts = text.split(':').map(str::to_owned);
            match (parts.next()?, parts.next(), parts.next(), parts.next()) {
                (source, Some(permissions), None, None) if is_permissions(&permissions) => {
                    (source, None, Some(permissions))
                }
                (source, target, permissions, None) => (source, target, permissions),
                _ => {
                    cx.mismatch(item, "a device, SOURCE[:TARGET[:PERMISSIONS]]");
                    return None;
                }
            }
        }
    };
    let is_path = source.starts_with('/') && target.as_ref().is_none_or(|target| target.starts_with('/'));
    let target = target.unwrap_or_else(|| source.clone());
    let permissions = permissions.unwrap_or_else(|| "rwm".to_owned());
    if !(is_path && is_permissions(&permissions) || is_cdi_name(&source)) {
        let message = format!("`{}`: `{}` is not a valid device", item.path, shorten(&source));
        cx.problem(
            item.at,
            message,
            "use absolute paths and the permissions r, w or m, such as `/dev/fuse:/dev/fuse:rwm`",
        );
        return None;
    }
    Some(Device { source, target, permissions })
}

/// Letters of `rwm`.
pub fn is_permissions(text: &str) -> bool {
    (1..=3).contains(&text.len()) && text.chars().all(|c| "rwm".contains(c))
}

/// `gpus`: `all`, or a list of requests.
pub fn gpus(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Vec<DeviceRequest> {
    let Some(field) = keys.take("gpus") else { return Vec::new() };
    match &field.node.value {
        Value::Scalar(scalar) if scalar.text == "all" => {
            vec![DeviceRequest { count: -1, capabilities: vec![GPU.to_owned()], ..DeviceRequest::default() }]
        }
        _ => {
            let items = cx.list_or(&field, "`all` or a list").unwrap_or_default();
            let mut requests: Vec<_> = items.iter().filter_map(|item| request(cx, item)).collect();
            for request in requests.iter_mut().filter(|r| !r.capabilities.iter().any(|c| c == GPU)) {
                request.capabilities.push(GPU.to_owned());
            }
            requests
        }
    }
}

/// `deploy.resources.reservations.devices`.
pub fn reserved(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<DeviceRequest> {
    let mut requests = Vec::new();
    for item in cx.list(field).unwrap_or_default() {
        let Some(request) = request(cx, &item) else { continue };
        if request.capabilities.is_empty() {
            let message = format!("`{}` has no `capabilities`", item.path);
            cx.problem(item.at, message, "list the required device capabilities, such as `capabilities: [gpu]`");
        }
        requests.push(request);
    }
    requests
}

fn request(cx: &mut Context<'_>, item: &Field<'_>) -> Option<DeviceRequest> {
    let mut keys = cx.map(item)?;
    let count = keys.take("count");
    let ids = keys.take("device_ids").map(|f| words_of(cx, &f)).unwrap_or_default();
    let request = DeviceRequest {
        driver: keys.take("driver").and_then(|f| cx.filled_text(&f).map(str::to_owned)),
        count: match &count {
            Some(field) => cx.word(field, "a number of devices or `all`", |s| match s.text.as_str() {
                "all" => Ok(-1),
                text => words::whole::<i64>(text).filter(|n| *n >= -1).ok_or_else(String::new),
            })?,
            None if ids.is_empty() => -1,
            None => 0,
        },
        ids,
        capabilities: keys.take("capabilities").map(|f| words_of(cx, &f)).unwrap_or_default(),
        options: keys.take("options").map(|f| options(cx, &f)).unwrap_or_default(),
    };
    keys.finish(cx, &[]);
    if let Some(count) = count.filter(|_| !request.ids.is_empty()) {
        let message = format!("`{}` and `device_ids` cannot be used together", count.path);
        cx.problem(count.at, message, "remove either `count` or `device_ids`");
    }
    Some(request)
}

fn words_of(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    let items = cx.list(field).unwrap_or_default();
    items.iter().filter_map(|item| cx.scalar(item, "a name or a number").map(|s| s.text.clone())).collect()
}

/// Parses driver options. A name without a value gets an empty string.
pub fn options(cx: &mut Context<'_>, field: &Field<'_>) -> std::collections::BTreeMap<String, String> {
    cx.pairs(field).into_iter().map(|(name, value, _)| (name, value.unwrap_or_default())).collect()
}
