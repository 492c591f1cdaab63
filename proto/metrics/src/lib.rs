//! Writes Prometheus' text format, version 0.0.4, for servers and the gateway. Counts nothing: callers bring the values.
//!
//! The `prometheus-client` crate writes only OpenMetrics, which appends `_total` to every counter and ends each page with
//! `# EOF`. Here names must stay as they are, and pages are concatenated. The `prometheus` crate refuses a family without
//! samples, and building its messages takes as much code as writing the text.

use std::fmt::{self, Display, Write};

pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// The labels of one series, in the order in which they were given.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Labels(String);

impl Labels {
    pub fn of(name: &str, value: impl Display) -> Labels {
        Labels::default().and(name, value)
    }

    #[must_use]
    pub fn and(mut self, name: &str, value: impl Display) -> Labels {
        let separator = if self.0.is_empty() { "" } else { "," };
        let value = value.to_string().replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
        let _ = write!(self.0, "{separator}{name}=\"{value}\"");
        self
    }
}

impl Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() { Ok(()) } else { write!(f, "{{{}}}", self.0) }
    }
}

/// Metric families, one after the other.
#[derive(Debug, Default)]
pub struct Page(String);

impl Page {
    /// Begins a family. `help` is one line without backslashes, and is left out if it is empty.
    pub fn family<'a>(&'a mut self, name: &'a str, kind: Kind, help: &str) -> Family<'a> {
        if !help.is_empty() {
            let _ = writeln!(self.0, "# HELP {name} {help}");
        }
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        let _ = writeln!(self.0, "# TYPE {name} {kind}");
        Family { text: &mut self.0, name }
    }

    pub fn into_text(self) -> String {
        self.0
    }
}

/// The series of one metric name.
#[derive(Debug)]
pub struct Family<'a> {
    text: &'a mut String,
    name: &'a str,
}

impl Family<'_> {
    /// One series of a counter or gauge.
    pub fn sample(&mut self, labels: &Labels, value: impl Display) {
        self.line("", labels, &value);
    }

    /// One series of a histogram. `buckets` are the finite upper bounds with their cumulative counts.
    pub fn histogram(&mut self, labels: &Labels, buckets: impl IntoIterator<Item = (f64, u64)>, sum: f64, count: u64) {
        for (bound, within) in buckets {
            self.line("_bucket", &labels.clone().and("le", bound), &within);
        }
        self.line("_bucket", &labels.clone().and("le", "+Inf"), &count);
        self.line("_sum", labels, &sum);
        self.line("_count", labels, &count);
    }

    fn line(&mut self, suffix: &str, labels: &Labels, value: &dyn Display) {
        let _ = writeln!(self.text, "{}{suffix}{labels} {value}", self.name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_as_given_and_label_values_are_escaped() {
        let mut page = Page::default();
        page.family("term", Kind::Counter, "").sample(&Labels::default(), 7);
        page.family("empty", Kind::Gauge, "No series.");
        page.family("up", Kind::Gauge, "").sample(&Labels::of("z", "a\\b\"c\nd").and("a", 1), 1.0);
        let expected = r#"# TYPE term counter
term 7
# HELP empty No series.
# TYPE empty gauge
# TYPE up gauge
up{z="a\\b\"c\nd",a="1"} 1
"#;
        assert_eq!(page.into_text(), expected);
    }

    #[test]
    fn a_histogram_ends_with_the_infinite_bucket_the_sum_and_the_count() {
        let mut page = Page::default();
        page.family("wait", Kind::Histogram, "").histogram(&Labels::of("code", 200), [(0.3, 1), (5.0, 2)], 9.25, 3);
        let expected = r#"# TYPE wait histogram
wait_bucket{code="200",le="0.3"} 1
wait_bucket{code="200",le="5"} 2
wait_bucket{code="200",le="+Inf"} 3
wait_sum{code="200"} 9.25
wait_count{code="200"} 3
"#;
        assert_eq!(page.into_text(), expected);
    }
}
