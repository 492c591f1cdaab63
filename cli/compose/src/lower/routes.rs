//! `x-wherry.http`: one route or a list of them. Called by `service`.

use std::collections::BTreeMap;

use proto_model::route::rule::{path, typed_host_name};
use proto_model::route::{
    BasicAuth, Cors, ForwardAuth, HeaderChanges, Middleware, RateLimit, Redirect, Route, RouteScheme, RouteSecret,
    middleware_name,
};
use proto_model::source_hosts::known_ports;
use proto_model::spec::{BlobKind, ServiceSpec};
use proto_model::zone::AUTOMATIC_HOST;

use super::super::tree::Value;
use super::super::words;
use super::{Declared, blobs};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

/// It has neither the method nor the headers of the request that it asks about.
const PREFLIGHT: &str =
    "Method(`OPTIONS`) && HeaderRegexp(`origin`, ``) && HeaderRegexp(`access-control-request-method`, ``)";

pub fn routes(cx: &mut Context<'_>, field: &Field<'_>, spec: &ServiceSpec, declared: &Declared<'_>) -> Vec<Route> {
    let numbered = one_or_more(cx, field).into_iter().zip(1..);
    numbered.filter_map(|(item, number)| route(cx, &item, number, spec, declared)).collect()
}

/// ``NAME(`a`, `b`)``
pub fn matcher(name: &str, values: &[String]) -> String {
    format!("{name}(`{}`)", values.join("`, `"))
}

fn route(
    cx: &mut Context<'_>,
    field: &Field<'_>,
    number: usize,
    spec: &ServiceSpec,
    declared: &Declared<'_>,
) -> Option<Route> {
    let (errors, mut keys) = (cx.problem_count(), cx.map_or(field, "a map such as {host: shop.example.com}")?);
    let prefix = keys.take("path").and_then(|f| plain_path(cx, &f)).unwrap_or_default();
    let (rule, priority) = condition(cx, &mut keys, &prefix);
    let port = keys.take("port").and_then(|f| cx.whole(&f, 1, 65_535)).map(|port| port as u16);
    let (only_port, redirects) = (Some(known_ports(spec)).filter(|ports| ports.len() == 1), keys.has("redirect"));
    let route = Route {
        name: format!("http-{number}"),
        rule,
        priority,
        scheme: keys.take("scheme").and_then(|f| scheme(cx, &f)).unwrap_or_default(),
        port: port.or_else(|| only_port?.pop_first()).filter(|_| !redirects).unwrap_or(0),
        port_from_image: port.is_none() && known_ports(spec).is_empty() && !redirects,
        h2c: is_on(cx, &mut keys, "h2c"),
        backend_tls: is_on(cx, &mut keys, "backend_tls"),
        middlewares: [protections(cx, &mut keys), changes(cx, &mut keys, prefix)].concat(),
        sticky_cookie: is_on(cx, &mut keys, "sticky").then(|| sticky_cookie(&field.path)),
        idle_timeout_ms: keys.take("idle_timeout").and_then(|f| cx.duration_ms(&f)),
        error_percent: keys.take("error_threshold").and_then(|f| error_percent(cx, &f)),
        proxy_protocol: keys.take("proxy_protocol").and_then(|f| cx.whole(&f, 1, 2)).unwrap_or(0) as u32,
        certificate: ["certificate", "key"]
            .into_iter()
            .filter_map(|key| secret(cx, &keys.take(key)?, declared))
            .collect(),
        ..Route::default()
    };
    // A protection whose list was commented out must not leave the route open.
    for (_, empty) in keys.all().filter(|(_, field)| field.node.value == Value::Null) {
        cx.problem(empty.at, format!("`{}` has no value", empty.path), "add a value, or remove the key");
    }
    keys.finish(cx, &[]);
    // A named middleware may redirect, but this form of route has `redirect` for that.
    let lacks_port = route.port == 0 && !route.port_from_image && !redirects;
    let checked = if lacks_port { Route { middlewares: Vec::new(), ..route.clone() }.check() } else { route.check() };
    if let (Err(why), true) = (checked, cx.problem_count() == errors) {
        let hint = if lacks_port { "set `port` to the port that the program listens on" } else { "" };
        cx.problem(field.at, format!("`{}`: {why}", field.path), hint);
    }
    Some(route)
}

/// Two services under one host must not share a cookie.
pub fn sticky_cookie(of: &str) -> String {
    format!("wherry-{:.6}", proto_model::digest::short_hash(&of))
}

/// The rule and its priority: the longer path wins, then more conditions, then a host over a wildcard.
fn condition(cx: &mut Context<'_>, keys: &mut Fields<'_>, prefix: &str) -> (String, i64) {
    let is_automatic = !keys.has("host");
    let hosts = keys.take("host").map(|f| one_or_more(cx, &f)).unwrap_or_default();
    let mut hosts =
        Vec::from_iter(hosts.iter().filter_map(|f| cx.word(f, "a host name", |scalar| typed_host_name(&scalar.text))));
    hosts.extend(is_automatic.then(|| AUTOMATIC_HOST.to_owned()));
    let mut parts = vec![matcher("Host", &hosts)];
    parts.extend((!prefix.is_empty()).then(|| format!("(Path(`{prefix}`) || PathPrefix(`{prefix}/`))")));
    let mut conditions = Vec::from_iter(keys.take("method").map(|f| matcher("Method", &texts(cx, &f))));
    conditions
        .extend(headers(cx, keys, "match_headers").into_iter().map(|(name, value)| matcher("Header", &[name, value])));
    let count = parts.len() + conditions.len();
    if keys.has("cors") && !conditions.is_empty() {
        conditions = vec![format!("({} || {PREFLIGHT})", conditions.join(" && "))];
    }
    parts.extend(conditions);
    let is_exact = hosts.iter().all(|host| !host.starts_with('*'));
    (parts.join(" && "), (prefix.len() * 100 + count * 2 + usize::from(is_exact)) as i64)
}

/// The cheapest refusal comes first.
fn protections(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Vec<Middleware> {
    type Read = fn(&mut Context<'_>, &Field<'_>) -> Vec<Middleware>;
    let readers: [(&str, Read); 8] = [
        ("allow", |cx, f| vec![Middleware::Allow(texts(cx, f))]),
        ("rate_limit", |cx, f| {
            Vec::from_iter(
                cx.word(f, "a rate", |s| rate(&s.text).ok_or("use a rate such as 10/s, 100/m or 5/10m".to_owned())),
            )
        }),
        // A preflight carries no password.
        ("cors", |cx, f| Vec::from_iter(cors(cx, f))),
        ("middlewares", named),
        ("basic_auth", |cx, f| vec![Middleware::BasicAuth(BasicAuth { users: texts(cx, f), ..BasicAuth::default() })]),
        ("forward_auth", |cx, f| Vec::from_iter(forward_auth(cx, f))),
        ("max_body", |cx, f| Vec::from_iter(max_body(cx, f))),
        ("redirect", |cx, f| Vec::from_iter(redirect(cx, f))),
    ];
    let mut checked = Vec::new();
    for (field, read) in readers.into_iter().filter_map(|(key, read)| Some((keys.take(key)?, read))) {
        for middleware in read(cx, &field) {
            match middleware.check() {
                Ok(()) => checked.push(middleware),
                Err(why) => cx.problem(field.at, format!("`{}`: {why}", field.path), ""),
            }
        }
    }
    checked
}

/// `off` is 0. A bare number is refused, because `1` could mean all requests.
fn error_percent(cx: &mut Context<'_>, field: &Field<'_>) -> Option<u32> {
    cx.word(field, "a percentage", |scalar| {
        let percent = scalar.text.strip_suffix('%').and_then(|number| number.trim().parse::<u32>().ok());
        let off = (scalar.text == "off" || scalar.text == "false").then_some(0);
        let hint = || "write a whole percentage from `1%` to `100%`, or `off`".to_owned();
        percent.filter(|percent| (1..=100).contains(percent)).or(off).ok_or_else(hint)
    })
}

fn max_body(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Middleware> {
    let bytes = cx.word(field, "a size", |scalar| words::bytes(&scalar.text))?;
    // In nginx, 0 turns the limit off.
    if bytes == 0 {
        let effect = "every request with a body gets 413. For no limit, remove the key";
        cx.notice(NoticeKind::LikelyMistake, field.at, format!("`{}` is 0, so {effect}", field.path));
    }
    Some(Middleware::BodyLimit(bytes))
}

fn named(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<Middleware> {
    if field.node.value == Value::List(Vec::new()) {
        cx.problem(field.at, format!("`{}` is empty", field.path), "specify a middleware, or remove the key");
    }
    texts(cx, field).iter().map(|name| Middleware::Named(middleware_name(name))).collect()
}

fn changes(cx: &mut Context<'_>, keys: &mut Fields<'_>, prefix: String) -> Vec<Middleware> {
    let set = HeaderChanges {
        request: headers(cx, keys, "request_headers"),
        response: headers(cx, keys, "response_headers"),
        hsts_https_only: false,
    };
    let all = [
        (is_on(cx, keys, "strip_path") && !prefix.is_empty()).then(|| Middleware::StripPrefix(vec![prefix])),
        keys.take("add_prefix").and_then(|f| plain_path(cx, &f)).map(|prefix| Middleware::add_prefix(&prefix)),
        is_on(cx, keys, "compress").then_some(Middleware::COMPRESS),
        (set != HeaderChanges::default()).then_some(Middleware::Headers(set)),
    ];
    all.into_iter().flatten().collect()
}

fn rate(text: &str) -> Option<Middleware> {
    let (count, period) = text.split_once('/')?;
    let period_ms = words::duration_ms(period).or_else(|_| words::duration_ms(&format!("1{period}"))).ok()?;
    let average = words::whole(count)?;
    Some(Middleware::RateLimit(RateLimit { average, period_ms, burst: average }))
}

fn cors(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Middleware> {
    let mut keys = cx.map_or(field, "a map such as {origins: ['https://app.example.com']}")?;
    let origins = keys.take("origins").map(|f| one_or_more(cx, &f)).unwrap_or_default();
    if origins.is_empty() {
        cx.problem(
            field.at,
            format!("`{}` has no `origins`", field.path),
            "write `origins: [https://app.example.com]`",
        );
    }
    let credentials = is_on(cx, &mut keys, "credentials");
    let origins = origins
        .iter()
        .filter_map(|f| {
            cx.word(f, if credentials { "a specific origin" } else { "an origin" }, |s| origin(&s.text, credentials))
        })
        .collect();
    let [methods, headers, expose_headers] =
        ["methods", "headers", "expose_headers"].map(|key| keys.take(key).map(|f| texts(cx, &f)));
    let methods = methods.iter().flatten().map(|method| method.to_ascii_uppercase()).collect();
    let (headers, expose_headers) =
        (headers.unwrap_or_else(|| vec!["content-type".to_owned()]), expose_headers.unwrap_or_default());
    let max_age_ms = keys.take("max_age").and_then(|f| cx.duration_ms(&f)).unwrap_or(0);
    let max_age_s = u32::try_from(max_age_ms / 1_000).unwrap_or(u32::MAX);
    keys.finish(cx, &[]);
    Some(Middleware::Cors(Cors { origins, methods, headers, expose_headers, credentials, max_age_s }))
}

/// As browsers send it: in lower case, and without the scheme's usual port.
fn origin(text: &str, with_credentials: bool) -> Result<String, String> {
    match text.to_ascii_lowercase().split_once("://") {
        None if text == "*" && with_credentials => {
            Err("browsers reject the origin `*` when `credentials` is set; list each origin instead".to_owned())
        }
        None if text == "*" => Ok(text.to_owned()),
        Some((scheme, host)) if !host.contains(['/', '*']) => {
            Ok(format!("{scheme}://{}", host.trim_end_matches(if scheme == "https" { ":443" } else { ":80" })))
        }
        _ => Err("use an origin such as https://app.example.com, without a path or a wildcard, or use \"*\" to \
             allow all origins"
            .to_owned()),
    }
}

fn forward_auth(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Middleware> {
    let mut keys = cx.map_or(field, "a map such as {url: 'http://login:9091/verify'}")?;
    let url = keys.take("url").and_then(|f| cx.text(&f)).unwrap_or_default().to_owned();
    let [copy_headers, copy_cookies] =
        ["copy_headers", "copy_cookies"].map(|key| keys.take(key).map(|f| texts(cx, &f)).unwrap_or_default());
    keys.finish(cx, &[]);
    Some(Middleware::ForwardAuth(ForwardAuth { url, copy_headers, copy_cookies }))
}

/// Path and query are kept, unless the target has a path of its own.
fn redirect(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Middleware> {
    let is_url = |text: &str| text.starts_with("https://") || text.starts_with("http://");
    let target = cx.text_of_form(field, "a URL such as https://example.com", is_url)?;
    if target.ends_with('/') && target.matches('/').count() == 3 {
        let advice = "To keep each request's path and query, remove the final `/`";
        let text = format!("`{}` sends every request to the front page, permanently. {advice}", field.path);
        cx.notice(NoticeKind::LikelyMistake, field.at, text);
    }
    let pattern = if target.matches('/').count() > 2 { "^.+$" } else { "^https?://[^/]+" };
    Some(Middleware::Redirect(Redirect {
        pattern: pattern.to_owned(),
        replacement: target.replace('$', "$$"),
        permanent: true,
    }))
}

fn scheme(cx: &mut Context<'_>, field: &Field<'_>) -> Option<RouteScheme> {
    let all = [RouteScheme::Https, RouteScheme::Http, RouteScheme::Both, RouteScheme::Passthrough];
    let hint = || "write `https`, `http`, `both` or `passthrough`".to_owned();
    cx.word(field, "a scheme", |scalar| all.into_iter().find(|scheme| scheme.as_str() == scalar.text).ok_or_else(hint))
}

fn secret(cx: &mut Context<'_>, field: &Field<'_>, declared: &Declared<'_>) -> Option<RouteSecret> {
    let name = cx.filled_text(field)?.to_owned();
    blobs::is_declared(cx, field, &name, BlobKind::Secret, declared)
        .then_some(RouteSecret { name, digest: String::new() })
}

/// Without a slash at its end.
fn plain_path(cx: &mut Context<'_>, field: &Field<'_>) -> Option<String> {
    cx.word(field, "a path", |scalar| path(&scalar.text).map(|_| scalar.text.trim_end_matches('/').to_owned()))
}

fn is_on(cx: &mut Context<'_>, keys: &mut Fields<'_>, key: &'static str) -> bool {
    keys.take(key).and_then(|f| cx.boolean(&f)).unwrap_or(false)
}

fn headers(cx: &mut Context<'_>, keys: &mut Fields<'_>, key: &'static str) -> BTreeMap<String, String> {
    let pairs = keys.take(key).map(|f| cx.pairs(&f)).unwrap_or_default();
    pairs.into_iter().map(|(name, value, _)| (name.to_ascii_lowercase(), value.unwrap_or_default())).collect()
}

fn texts(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    one_or_more(cx, field).iter().filter_map(|item| Some(cx.text(item)?.to_owned())).collect()
}

fn one_or_more<'n>(cx: &mut Context<'_>, field: &Field<'n>) -> Vec<Field<'n>> {
    if matches!(field.node.value, Value::List(_)) { cx.list(field).unwrap_or_default() } else { vec![field.clone()] }
}
