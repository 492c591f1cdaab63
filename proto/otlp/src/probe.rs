//! A request with one harmless record, which shows whether a receiver works. Collectors accept an empty one unseen.

use std::time::{SystemTime, UNIX_EPOCH};

use prost::Message;
use proto_model::export::Signal;

use crate::attribute::KeyValue;
use crate::logs::{LogRecord, LogsRequest, ResourceLogs};
use crate::metrics::{Metric, MetricsRequest, ResourceMetrics};
use crate::traces::{ResourceSpans, Span, TracesRequest};

const NAME: &str = "wherry.export.probe";

pub fn request(signal: Signal, now: SystemTime) -> Vec<u8> {
    let at = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
    let resource = vec![KeyValue::text("service.name", "wherry")];
    match signal {
        Signal::Logs | Signal::Events => {
            let records = vec![LogRecord::new(at, NAME, Vec::new())];
            LogsRequest { resources: vec![ResourceLogs::new(resource, records)] }.encode_to_vec()
        }
        Signal::Metrics => {
            let metrics = vec![Metric::gauge(NAME, "1", at, 1.0)];
            MetricsRequest { resources: vec![ResourceMetrics::new(resource, metrics)] }.encode_to_vec()
        }
        Signal::Traces => {
            let span = Span {
                trace_id: at.to_be_bytes().repeat(2),
                span_id: at.to_be_bytes().into(),
                name: NAME.to_owned(),
                start_time_unix_nano: at,
                end_time_unix_nano: at,
                ..Span::default()
            };
            TracesRequest { resources: vec![ResourceSpans::new(resource, vec![span])] }.encode_to_vec()
        }
    }
}
