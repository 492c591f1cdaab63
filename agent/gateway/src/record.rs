//! The record of one request in the metrics, the access log and its trace.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use http::Version;
use http::request::Parts;
use proto_route::traffic::{CLIENT_CLOSED, ClientSet};

use crate::access_log::AccessEntry;
use crate::clients::ClientConnection;
use crate::limits::STREAMS_MAX;
use crate::memory::START_BYTES;
use crate::metrics::{self, Sample};
use crate::paths::FoldedPath;
use crate::request::Origin;
use crate::request_body::Upload;
use crate::table::{RouteTable, ServedRoute};
use crate::trace::OpenSpan;
use crate::wait::Wait;

/// Is counted and logged when it is dropped, however the request ends.
#[derive(Debug)]
pub struct Record {
    pub client: Arc<ClientConnection>,
    pub route: Option<Arc<ServedRoute>>,
    pub upload: Option<Arc<Upload>>,
    pub sample: Sample,
    pub entry: Option<Box<AccessEntry>>,
    pub span: Option<Box<OpenSpan>>,
    /// Until it is counted.
    path: Option<FoldedPath>,
    /// The client behind any trusted proxies.
    visitor: ClientSet,
    started: Instant,
}

impl Record {
    pub fn begin(client: Arc<ClientConnection>, head: &Parts, table: &RouteTable) -> Record {
        client.in_flight.fetch_add(1, Relaxed);
        if head.version == Version::HTTP_2 {
            client.share.add_stream(STREAMS_MAX);
        }
        client.share.charge(START_BYTES);
        client.progress.fetch_add(1, Relaxed);
        let sample = Sample {
            code: CLIENT_CLOSED,
            method: metrics::method(&head.method),
            protocol: "http",
            ..Sample::default()
        };
        let entry =
            table.config.settings.access_log.map(|format| Box::new(AccessEntry::new(format, head, client.peer.ip())));
        let (started, visitor) = (Instant::now(), ClientSet::default());
        Record { client, route: None, upload: None, sample, started, entry, span: None, path: None, visitor }
    }

    /// `path` is the client's, before any middleware has changed it.
    pub fn set_route(&mut self, route: &Arc<ServedRoute>, path: &str, client: IpAddr) {
        self.route = Some(Arc::clone(route));
        if !self.client.traffic.skips_paths.load(Relaxed) {
            (self.path, self.visitor) = (Some(FoldedPath::of(path)), ClientSet::of(client));
        }
    }

    pub fn wait(&self) -> Wait<'_> {
        let paths = self.route.as_ref().map(|route| &*route.paths);
        Wait::new(paths.zip(self.path.as_ref()), self.visitor, self.upload.clone())
    }

    /// A path is counted when its response begins, so that a download or an event stream does not look slow.
    pub fn count_path(&mut self) {
        if let (Some(route), Some(path)) = (&self.route, &self.path) {
            route.paths.count(path, self.visitor, self.sample.code, self.started.elapsed());
            self.path = None;
        }
    }

    pub fn trace(&mut self, table: &RouteTable, route: &ServedRoute, head: &mut Parts, host: &str, origin: Origin) {
        let Some((context, span)) = table.tracer.begin(&route.config, head, host, origin, self.started) else { return };
        self.span = span;
        if let Some(entry) = &mut self.entry {
            entry.trace = Some(context);
        }
    }

    pub fn set_task(&mut self, task: SocketAddr) {
        if let Some(entry) = &mut self.entry {
            entry.task = Some(task);
        }
        if let Some(open) = &mut self.span {
            open.span.task = Some(task);
        }
    }

    pub fn received(&self) -> u64 {
        self.upload.as_ref().map_or(0, |upload| upload.bytes.load(Relaxed))
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        self.count_path();
        (self.sample.received, self.sample.duration) = (self.received(), self.started.elapsed());
        self.client.in_flight.fetch_sub(1, Relaxed);
        self.client.progress.fetch_add(1, Relaxed);
        self.client.traffic.requests[self.client.entrypoint as usize].record(&self.sample);
        if let Some(route) = &self.route {
            route.upstream.requests.record(&self.sample);
        }
        if let Some(span) = self.span.take() {
            span.end(&self.sample);
        }
        if let Some(entry) = &self.entry {
            self.client.traffic.access_log.write(&entry.line(&self.sample, self.route.as_ref().map(|r| &r.config)));
        }
    }
}
