//! The header's grammar, the budget's fairness, and each export's share.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use http::{HeaderMap, Request};

use super::*;
use crate::config::TraceExport;

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const SPAN: &str = "00f067aa0ba902b7";

#[test]
fn only_a_valid_traceparent_is_continued() {
    let whole = |text: &str| text.replace('T', TRACE).replace('S', SPAN);
    let rewritten = |values: &[&str]| {
        let headers =
            HeaderMap::from_iter(values.iter().map(|value| (TRACEPARENT, crate::headers::header_value(whole(value)))));
        TraceContext::read(&headers).map(|context| context.header().to_str().unwrap().to_owned())
    };
    for (valid, written) in [
        ("00-T-S-00", "00-T-S-00"),
        ("\t 00-T-S-01 ", "00-T-S-01"),
        ("00-T-S-ff", "00-T-S-03"),
        ("cc-T-S-02", "00-T-S-02"),
        ("cc-T-S-01-later-fields", "00-T-S-01"),
    ] {
        assert_eq!(rewritten(&[valid]), Some(whole(written)));
    }
    let invalid = " ff-T-S-01 00-T-S-01- 00-T-S-01-x cc-T-S-01.x 0-T-S-01 000-T-S-01 +0-T-S-01 00-T0-S-1 00-T-S0-01 \
        00-S-T-01 00-T-S-1 00-T-S-001 00-T-S-0g 00-T-S-é 00_T_S_01 00-T-00F067AA0BA902B7-01 00-T-0000000000000000-01 \
        00-00000000000000000000000000000000-S-01 00-T-S-01,00-T-S-01";
    for value in invalid.split(' ') {
        assert_eq!(rewritten(&[value]), None, "{value}");
    }
    assert_eq!(rewritten(&["00-T-S-01"; 2]), None);
}

/// How many of 10 000 requests get a span, when these clients take turns.
fn flood(budget: &mut Budget, project: usize, clients: std::ops::Range<u32>, cause: Cause, now: Instant) -> usize {
    let clients = clients.cycle().take(10_000).map(Ipv4Addr::from_bits);
    clients.filter(|client| budget.admit(project, (*client).into(), cause, now)).count()
}

#[test]
fn a_project_leaves_the_others_their_part() {
    let (mut budget, now) = (Budget::new(4), Instant::now());
    let admitted = [0, 1, 2, 3].map(|project| flood(&mut budget, project, 0..10_000, Cause::Drawn, now));
    assert_eq!(admitted, [1_250, 250, 250, 250]);
    let later = [999, 1_000].map(|ms| flood(&mut budget, 3, 0..10_000, Cause::Drawn, now + Duration::from_millis(ms)));
    assert_eq!(later, [0, 1_250]);
}

#[test]
fn a_client_leaves_the_others_their_part() {
    let (mut budget, now) = (Budget::new(1), Instant::now());
    assert_eq!([0..1, 1..10_000].map(|clients| flood(&mut budget, 0, clients, Cause::Requested, now)), [10, 90]);
    assert_eq!([500..501, 501..502].map(|client| flood(&mut budget, 0, client, Cause::Drawn, now)), [950, 475]);
}

fn config(rates: &[(&str, u32)]) -> GatewayConfig {
    let export = |sample_ppm| TraceExport { sample_ppm, services: [String::new()].into() };
    let traces = rates.iter().map(|(name, ppm)| ((*name).to_owned(), export(*ppm))).collect();
    GatewayConfig { routes: vec![RouteConfig::default()], traces, ..GatewayConfig::default() }
}

/// Returns the context that the task gets.
fn serve(tracer: &Tracer, traceparent: &str, now: Instant) -> TraceContext {
    let mut head = Request::builder().header(TRACEPARENT, traceparent).body(()).unwrap().into_parts().0;
    let origin = Origin { client: Ipv4Addr::LOCALHOST.into(), is_https: false };
    if let Some((_, Some(span))) = tracer.begin(&RouteConfig::default(), &mut head, "", origin, now) {
        span.end(&Sample::default());
    }
    TraceContext::read(&head.headers).unwrap()
}

#[test]
fn each_export_gets_its_share_although_another_is_beyond_its_limits() {
    let config = config(&[("all", MILLION), ("some", 50_000), ("few", 10_000), ("none", 0)]);
    let (tracer, start) = (Tracer::new(&config, &Tracer::default()), Instant::now());
    for number in 0..50_000 {
        serve(&tracer, "", start + Duration::from_micros(100) * number);
    }
    let tracer = Tracer::new(&config, &tracer);
    let [all, some, few, none] = ["all", "some", "few", "none"].map(|name| {
        let batches = std::iter::repeat_with(|| tracer.queues[name].take()).take_while(|batch| !batch.is_empty());
        BTreeSet::from_iter(batches.flatten().map(|span| span.trace_id))
    });
    let queue = &tracer.queues["all"];
    assert_eq!((all.len(), queue.overflowed.load(Relaxed), queue.limited.load(Relaxed)), (4_000, 1_000, 45_000));
    // Seven standard deviations.
    assert!(some.len().abs_diff(2_500) < 345 && few.len().abs_diff(500) < 160, "{} {}", some.len(), few.len());
    assert!(few.is_subset(&some) && none.is_empty());
}

#[test]
fn beyond_its_limit_a_client_cannot_make_tasks_sample_either() {
    let (tracer, now) = (Tracer::new(&config(&[("none", 0)]), &Tracer::default()), Instant::now());
    for number in 0..20 {
        let passed = serve(&tracer, &format!("00-{TRACE}-{SPAN}-01"), now);
        assert_eq!((format!("{:032x}", passed.trace_id), passed.is_sampled), (TRACE.to_owned(), number < 10));
    }
}
