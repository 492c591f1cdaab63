//! `x-wherry.scale`, `x-wherry.placement`, and the `canary` and `blue_green` of `x-wherry.update`.
//!
//! Only the syntax is here. The rules, which the server shares, are in `proto_model::spec::scaling_problems`.

use proto_model::id::ServiceName;
use proto_model::limits::REPLICAS_MAX;
use proto_model::route::RouteScheme;
use proto_model::route::rule::Rule;
use proto_model::spec::{
    Affinity, BLUE_GREEN_STEPS, CANARY_EACH_DEFAULT_MS, CanarySpec, ProjectSpec, ScaleMetric, ScaleSpec,
    overlap_problems, scaling_problems,
};

use super::model::Service;
use super::{Declared, keys};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;
use crate::tree::{Mark, Value};
use crate::words;

const STEPS_DEFAULT: [u32; 2] = [10, 50];
const CPU_LIKE_PERCENT_MILLIS: u64 = 20_000;

/// The rule of `scale.monitor`, and where it is written.
type Monitor = (String, Mark);

pub fn scale(cx: &mut Context<'_>, field: &Field<'_>) -> Option<(ScaleSpec, Option<Monitor>)> {
    let known_problems = cx.problem_count();
    let mut keys = cx.map(field)?;
    let max = keys.take("max").and_then(|f| cx.count(&f, REPLICAS_MAX));
    let scale = ScaleSpec {
        min: keys.take("min").and_then(|f| cx.count(&f, REPLICAS_MAX)).unwrap_or(1),
        max: max.unwrap_or(1),
        cpu_millis: keys.take("cpu").and_then(|f| cx.word(&f, "a number of cores", |s| words::cpu_millis(&s.text))),
        requests: keys.take("requests").and_then(|f| cx.count(&f, u32::MAX)),
        metric: keys.take("metric").and_then(|f| metric(cx, &f)),
        idle_ms: keys.take("idle").and_then(|f| cx.duration_ms(&f)),
        shrink_after_ms: keys.take("shrink_after").and_then(|f| cx.duration_ms(&f)),
    };
    let monitor = keys.take("monitor").and_then(|f| monitor(cx, &f, &scale));
    keys.finish(cx, keys::SCALE);
    if cx.problem_count() == known_problems && max.is_none() && (scale.has_target() || scale.min > 0) {
        cx.problem(field.at, format!("`{}` has no `max`", field.path), "set `max` to the maximum number of replicas");
    }
    if scale.cpu_millis >= Some(CPU_LIKE_PERCENT_MILLIS) {
        let text =
            format!("`{}.cpu` is a number of cores, not a percentage; for 70% of one core, write 0.7", field.path);
        cx.notice(NoticeKind::LikelyMistake, field.at, text);
    }
    (cx.problem_count() == known_problems).then_some((scale, monitor))
}

fn monitor(cx: &mut Context<'_>, field: &Field<'_>, scale: &ScaleSpec) -> Option<Monitor> {
    if scale.min > 0 {
        let message = format!("`{}` applies only to a service that can scale to zero (`min: 0`)", field.path);
        cx.problem(field.at, message, "write `min: 0`, or remove `monitor`");
    }
    cx.word(field, "a rule such as HeaderRegexp(`User-Agent`, `Uptime-Kuma`) or Path(`/healthz`)", |scalar| {
        scalar.text.parse::<Rule>().map(|_| (scalar.text.to_string(), field.at))
    })
}

pub fn add_monitor(cx: &mut Context<'_>, service: &mut Service) {
    let Some((rule, at)) = service.monitor.take() else { return };
    let mut routes = service.spec.routes.iter_mut().filter(|route| route.scheme != RouteScheme::Passthrough).peekable();
    if routes.peek().is_none() {
        let message = format!(
            "`services.{}.x-wherry.scale.monitor` needs a route whose requests the gateway can read",
            service.name
        );
        cx.problem(at, message, "add a route without TLS passthrough under `x-wherry.http`, or remove `monitor`");
    }
    routes.for_each(|route| route.monitor = Some(rule.clone()));
}

fn metric(cx: &mut Context<'_>, field: &Field<'_>) -> Option<ScaleMetric> {
    let mut keys = cx.map(field)?;
    let [port, target, path, name] = ["port", "target", "path", "name"].map(|key| keys.take(key));
    keys.finish(cx, &[]);
    let (Some(port), Some(target)) = (port, target) else {
        let hint = "write `{port: 8080, path: /queue, target: 100}`, for example";
        cx.problem(field.at, format!("`{}` needs a `port` and a `target`", field.path), hint);
        return None;
    };
    Some(ScaleMetric {
        path: path.and_then(|f| cx.text(&f)).unwrap_or("/metrics").to_owned(),
        name: name.and_then(|f| cx.text(&f)).map(str::to_owned),
        port: u16::try_from(cx.whole(&port, 1, u16::MAX.into())?).ok()?,
        target: cx.count(&target, u32::MAX)?,
    })
}

/// Takes `canary` or `blue_green` from the keys of `x-wherry.update`.
pub fn canary(cx: &mut Context<'_>, update: &mut Fields<'_>) -> Option<CanarySpec> {
    let [canary, blue_green] = ["canary", "blue_green"].map(|key| {
        let field = update.take(key);
        if field.is_none() && update.has(key) {
            let hint = format!("write `{key}: {{}}` to use the defaults, or remove the key");
            cx.problem(update.at, format!("`{}.{key}` has no value", update.path), &hint);
        }
        field
    });
    if let (Some(_), Some(second)) = (&canary, &blue_green) {
        cx.problem(
            second.at,
            format!("`{}` conflicts with `canary`", second.path),
            "remove either `canary` or `blue_green`",
        );
    }
    let mut keys = cx.map(canary.as_ref().or(blue_green.as_ref())?)?;
    let steps = match canary {
        Some(_) => keys.take("steps").map_or(Some(STEPS_DEFAULT.into()), |field| steps(cx, &field)),
        None => Some(BLUE_GREEN_STEPS.into()),
    };
    let each_ms = keys.take("each").and_then(|f| cx.duration_ms(&f)).unwrap_or(CANARY_EACH_DEFAULT_MS);
    let manual = keys.take("promote").and_then(|f| is_manual(cx, &f)).unwrap_or_default();
    let reject_4xx = keys.take("reject_4xx").and_then(|f| cx.boolean(&f)).unwrap_or_default();
    keys.finish(cx, &[]);
    Some(CanarySpec { steps: steps?, each_ms, manual, reject_4xx })
}

fn steps(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Vec<u32>> {
    let percent = |text: &str| {
        let number = text.strip_suffix('%').and_then(|digits| words::whole(digits.trim_end()));
        number.ok_or_else(|| "write a whole percentage, such as `10%`".to_owned())
    };
    cx.list(field)?.iter().map(|item| cx.word(item, "a percentage of requests", |s| percent(&s.text))).collect()
}

fn is_manual(cx: &mut Context<'_>, field: &Field<'_>) -> Option<bool> {
    cx.word(field, "a promotion mode", |scalar| match &*scalar.text {
        "auto" => Ok(false),
        "manual" => Ok(true),
        _ => Err("write `auto` or `manual`".to_owned()),
    })
}

pub fn affinity(cx: &mut Context<'_>, field: &Field<'_>, declared: &Declared<'_>) -> Affinity {
    let Some(mut keys) = cx.map(field) else { return Affinity::default() };
    let [beside, away_from] =
        ["beside", "away_from"].map(|key| keys.take(key).map(|f| services(cx, &f, declared)).unwrap_or_default());
    keys.finish(cx, &[]);
    Affinity { beside, away_from }
}

fn services(cx: &mut Context<'_>, field: &Field<'_>, declared: &Declared<'_>) -> Vec<ServiceName> {
    let mut names = Vec::new();
    let written = match field.node.value {
        Value::Scalar(_) => cx.text(field).map(|name| vec![(name.to_owned(), field.node.at)]),
        _ => cx.text_list(field),
    };
    for (name, at) in written.unwrap_or_default() {
        if declared.services.contains(name.as_str()) || cx.left_out.contains_key(&name) {
            names.extend(name.parse::<ServiceName>());
        } else {
            cx.undefined(
                at,
                "service",
                &name,
                "declare the service under `services:`",
                declared.services.iter().copied(),
            );
        }
    }
    names
}

/// Reports what the server would refuse, at the deepest key that is written.
pub fn check(cx: &mut Context<'_>, section: Option<&Field<'_>>, spec: &ProjectSpec) {
    let Some(section) = section else { return };
    for problem in scaling_problems(spec).into_iter().chain(overlap_problems(spec)) {
        let (mut node, mut at) = (section.node, section.at);
        for key in [problem.service.as_str(), "x-wherry"].into_iter().chain(problem.key.split('.')) {
            let Some(entry) = node.get(key) else { break };
            (node, at) = (&entry.value, entry.at);
        }
        cx.problem(at, format!("`{}`: {}", problem.field(), problem.message), &problem.hint);
    }
}
