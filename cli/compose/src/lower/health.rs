//! `healthcheck`, and `x-wherry.health` for HTTP, TCP and gRPC checks, which Compose lacks. Called by `service`.

use proto_model::limits::{
    HEALTH_INTERVAL_DEFAULT_MS, HEALTH_RETRIES_DEFAULT, HEALTH_START_INTERVAL_DEFAULT_MS, HEALTH_TIMEOUT_DEFAULT_MS,
};
use proto_model::spec::{HealthCheck, HealthSpec, Probe};

use super::super::tree::{Value, shorten};
use super::keys;
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

const TIMES: [&str; 5] = ["interval", "timeout", "retries", "start_period", "start_interval"];
const FORMS: &str = "write [\"CMD\", program, ...], [\"CMD-SHELL\", command] or [\"NONE\"]";

/// Parses `healthcheck` or `own`, which is `x-wherry.health`. Having both is an error.
pub fn health(cx: &mut Context<'_>, service: &mut Fields<'_>, own: Option<Field<'_>>) -> HealthSpec {
    let compose = service.take("healthcheck");
    if let (Some(compose), Some(own)) = (&compose, &own) {
        let message = format!("`{}` and `{}` cannot be used together", compose.path, own.path);
        cx.problem(own.at, message, "remove one of the two keys");
    }
    let own = own.and_then(|f| own_check(cx, &f));
    let compose = compose.and_then(|f| compose_check(cx, &f));
    own.or(compose).unwrap_or_default()
}

fn compose_check(cx: &mut Context<'_>, field: &Field<'_>) -> Option<HealthSpec> {
    let mut keys = cx.map(field)?;
    let is_disabled = keys.take("disable").and_then(|f| cx.boolean(&f)).unwrap_or_default();
    let test = keys.take("test");
    let changed = TIMES.iter().copied().find(|key| keys.has(key));
    let check = check(cx, &mut keys, Probe::Exec { argv: Vec::new() });
    keys.finish(cx, &[]);
    if is_disabled {
        return Some(HealthSpec::Disabled);
    }
    let Some(test) = test else {
        if changed.is_some() {
            let message = format!(
                "`{}` has no effect without `test`: the image's health check runs with the image's timing \
                     settings",
                field.path
            );
            cx.notice(NoticeKind::IgnoredSetting, field.at, message);
        }
        return None;
    };
    Some(match argv(cx, &test)? {
        None => HealthSpec::Disabled,
        Some(argv) => HealthSpec::Check(HealthCheck { probe: Probe::Exec { argv }, ..check }),
    })
}

/// Parses `healthcheck.test` into argv. `Some(None)` means `["NONE"]`.
fn argv(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Option<Vec<String>>> {
    let shell = |command: &str| vec!["/bin/sh".to_owned(), "-c".to_owned(), command.to_owned()];
    if let Value::Scalar(_) = field.node.value {
        return Some(Some(shell(cx.filled_text(field)?)));
    }
    if !matches!(field.node.value, Value::List(_)) {
        cx.mismatch(field, "a string or a list");
        return None;
    }
    let items: Vec<String> = cx.text_list(field)?.into_iter().map(|(text, _)| text).collect();
    match items.first().map(String::as_str) {
        Some("NONE") if items.len() == 1 => Some(None),
        Some("CMD") if items.len() > 1 => Some(Some(items[1..].to_vec())),
        Some("CMD-SHELL") if items.len() == 2 => Some(Some(shell(&items[1]))),
        Some("CMD-SHELL") if items.len() > 2 => {
            let message = format!(
                "`{}`: the shell runs only `{}`, because CMD-SHELL takes the whole command as one string; if \
                 the remaining items belong to the command, join them into that string",
                field.path,
                shorten(&items[1])
            );
            cx.notice(NoticeKind::LikelyMistake, field.at, message);
            Some(Some([shell(&items[1]), items[2..].to_vec()].concat()))
        }
        Some("NONE" | "CMD" | "CMD-SHELL") => {
            cx.problem(field.node.at, format!("`{}` has the wrong number of items", field.path), FORMS);
            None
        }
        _ => {
            cx.problem(field.node.at, format!("`{}` must begin with CMD, CMD-SHELL or NONE", field.path), FORMS);
            None
        }
    }
}

fn own_check(cx: &mut Context<'_>, field: &Field<'_>) -> Option<HealthSpec> {
    let mut keys = cx.map(field)?;
    let (http, tcp, grpc) = (keys.take("http"), keys.take("tcp"), keys.take("grpc"));
    let check = check(cx, &mut keys, Probe::Tcp { port: 0 });
    keys.finish(cx, keys::HEALTH);
    let probe = match (http, tcp, grpc) {
        (Some(http), None, None) => http_probe(cx, &http)?,
        (None, None, Some(grpc)) => grpc_probe(cx, &grpc)?,
        (None, Some(tcp), None) => tcp_probe(cx, &tcp)?,
        _ => {
            let message = format!("`{}` needs one of `http`, `tcp` and `grpc`", field.path);
            cx.problem(field.at, message, "write `http: {port: 8080, path: /healthz}` or `tcp: {port: 8080}`");
            return None;
        }
    };
    Some(HealthSpec::Check(HealthCheck { probe, ..check }))
}

fn http_probe(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Probe> {
    let mut keys = cx.map(field)?;
    let port = port(cx, &mut keys, field);
    let path = keys.take("path");
    keys.finish(cx, &[]);
    let path = match &path {
        None => "/".to_owned(),
        Some(path) => {
            let text = cx.filled_text(path)?;
            if !text.starts_with('/') || text.contains(|c: char| c.is_whitespace() || c.is_control()) {
                cx.problem(
                    path.node.at,
                    format!("`{}`: `{}` is not a path", path.path, shorten(text)),
                    "begin the path with `/`",
                );
            }
            text.to_owned()
        }
    };
    Some(Probe::Http { port: port?, path })
}

fn tcp_probe(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Probe> {
    let mut keys = cx.map(field)?;
    let port = port(cx, &mut keys, field);
    keys.finish(cx, &[]);
    Some(Probe::Tcp { port: port? })
}

fn grpc_probe(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Probe> {
    let mut keys = cx.map(field)?;
    let port = port(cx, &mut keys, field);
    let service = keys.take("service").and_then(|service| cx.filled_text(&service).map(str::to_owned));
    keys.finish(cx, &[]);
    Some(Probe::Grpc { port: port?, service: service.unwrap_or_default() })
}

fn port(cx: &mut Context<'_>, keys: &mut Fields<'_>, around: &Field<'_>) -> Option<u16> {
    let Some(field) = keys.take("port") else {
        cx.problem(
            around.at,
            format!("`{}` has no `port`", around.path),
            "set `port` to the port inside the container, such as `port: 8080`",
        );
        return None;
    };
    u16::try_from(cx.whole(&field, 1, i64::from(u16::MAX))?).ok()
}

/// Reads a check's intervals, timeout and retries. Zero means the default, as in Docker.
fn check(cx: &mut Context<'_>, keys: &mut Fields<'_>, probe: Probe) -> HealthCheck {
    let mut time = |key, default| {
        let written: Option<u64> = keys.take(key).and_then(|f| cx.duration_ms(&f));
        written.filter(|ms| *ms > 0).unwrap_or(default)
    };
    let interval_ms = time("interval", HEALTH_INTERVAL_DEFAULT_MS);
    let timeout_ms = time("timeout", HEALTH_TIMEOUT_DEFAULT_MS);
    let start_period_ms = time("start_period", 0);
    let start_interval_ms = time("start_interval", HEALTH_START_INTERVAL_DEFAULT_MS);
    let retries = keys.take("retries").and_then(|f| cx.whole(&f, 0, 1000)).and_then(|n| u32::try_from(n).ok());
    let retries = retries.filter(|n| *n > 0).unwrap_or(HEALTH_RETRIES_DEFAULT);
    HealthCheck { probe, interval_ms, timeout_ms, retries, start_period_ms, start_interval_ms }
}
