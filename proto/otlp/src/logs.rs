//! The messages of `/v1/logs`.

use prost::Message;

use crate::attribute::{AnyValue, KeyValue, Resource, Scope};

pub const SEVERITY_INFO: i32 = 9;

/// The body of a request. Encoded requests can be concatenated.
#[derive(Clone, PartialEq, Message)]
pub struct LogsRequest {
    #[prost(message, repeated, tag = "1")]
    pub resources: Vec<ResourceLogs>,
}

#[derive(Clone, PartialEq, Message)]
pub struct ResourceLogs {
    #[prost(message, optional, tag = "1")]
    pub resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    pub scopes: Vec<ScopeLogs>,
}

impl ResourceLogs {
    pub fn new(attributes: Vec<KeyValue>, records: Vec<LogRecord>) -> ResourceLogs {
        let scopes = vec![ScopeLogs { scope: Some(Scope::wherry()), records }];
        ResourceLogs { resource: Some(Resource { attributes }), scopes }
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct ScopeLogs {
    #[prost(message, optional, tag = "1")]
    pub scope: Option<Scope>,
    #[prost(message, repeated, tag = "2")]
    pub records: Vec<LogRecord>,
}

#[derive(Clone, PartialEq, Message)]
pub struct LogRecord {
    #[prost(fixed64, tag = "1")]
    pub time_unix_nano: u64,
    #[prost(int32, tag = "2")]
    pub severity_number: i32,
    #[prost(string, tag = "3")]
    pub severity_text: String,
    #[prost(message, optional, tag = "5")]
    pub body: Option<AnyValue>,
    #[prost(message, repeated, tag = "6")]
    pub attributes: Vec<KeyValue>,
    #[prost(string, tag = "12")]
    pub event_name: String,
}

impl LogRecord {
    pub fn new(time_unix_nano: u64, body: impl Into<String>, attributes: Vec<KeyValue>) -> LogRecord {
        LogRecord { time_unix_nano, body: Some(AnyValue::text(body)), attributes, ..LogRecord::default() }
    }
}
