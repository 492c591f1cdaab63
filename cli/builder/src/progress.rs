//! Turns BuildKit's status stream into progress lines, and keeps the last output of a failed step. Pure.

use super::BuildLine;
use bollard_buildkit_proto::moby::buildkit::v1::{StatusResponse, Vertex, VertexLog};
use std::collections::{BTreeMap, VecDeque};

/// Lines of output shown when a build fails.
const TAIL_LINES: usize = 12;

/// All steps of one build, by their digests.
#[derive(Debug, Default)]
pub struct Progress {
    steps: BTreeMap<String, Step>,
    failed: Option<String>,
}

#[derive(Debug, Default)]
struct Step {
    name: String,
    is_told: bool,
    partial: String,
    tail: VecDeque<String>,
}

impl Progress {
    /// Processes a status update and calls `say` for each new progress line.
    pub fn take(&mut self, news: StatusResponse, say: &mut dyn FnMut(BuildLine)) {
        for vertex in news.vertexes {
            self.vertex(vertex, say);
        }
        for log in news.logs {
            self.log(&log, say);
        }
    }

    /// The step that failed and the last lines it wrote.
    pub fn failure(mut self) -> (String, Vec<String>) {
        let Some(mut step) = self.failed.and_then(|digest| self.steps.remove(&digest)) else {
            return Default::default();
        };
        if !step.partial.is_empty() {
            step.tail.push_back(without_colours(&step.partial));
        }
        let (place, instruction) = place(&step.name).unwrap_or_default();
        (format!("{place} {instruction}").trim().to_owned(), step.tail.into())
    }

    fn vertex(&mut self, vertex: Vertex, say: &mut dyn FnMut(BuildLine)) {
        let step = self.steps.entry(vertex.digest.clone()).or_default();
        step.name = vertex.name;
        if vertex.started.is_some()
            && !step.is_told
            && let Some((place, instruction)) = place(&step.name)
        {
            step.is_told = true;
            say(BuildLine::Step { place, instruction, is_cached: vertex.cached });
        }
        // When one step fails, BuildKit cancels the others; those are not the cause.
        if !vertex.error.is_empty() && !vertex.error.contains("context canceled") {
            self.failed.get_or_insert(vertex.digest);
        }
    }

    fn log(&mut self, log: &VertexLog, say: &mut dyn FnMut(BuildLine)) {
        let step = self.steps.entry(log.vertex.clone()).or_default();
        step.partial.push_str(&String::from_utf8_lossy(&log.msg));
        while let Some(end) = step.partial.find('\n') {
            let line: String = step.partial.drain(..=end).collect();
            let line = without_colours(&line).trim_end().to_owned();
            if line.is_empty() {
                continue;
            }
            step.tail.push_back(line.clone());
            if step.tail.len() > TAIL_LINES {
                step.tail.pop_front();
            }
            say(BuildLine::Output(line));
        }
    }
}

/// Splits `[build 2/5] RUN make` into `build 2/5` and `RUN make`. `None` for steps like `[internal] load ...`.
fn place(name: &str) -> Option<(String, String)> {
    let (place, instruction) = name.strip_prefix('[')?.split_once("] ")?;
    let (stage, count) = place.rsplit_once(' ').unwrap_or(("", place.trim()));
    let (number, total) = count.split_once('/')?;
    number.parse::<u32>().ok().zip(total.parse::<u32>().ok())?;
    // BuildKit calls unnamed stages `stage-N`; omit that.
    let stage = if stage.starts_with("stage-") { "" } else { stage.trim() };
    Some((format!("{stage} {count}").trim().to_owned(), instruction.to_owned()))
}

/// Strips ANSI escape sequences, which steps emit even without a terminal.
fn without_colours(line: &str) -> String {
    let mut plain = String::new();
    let mut rest = line;
    while let Some(at) = rest.find("\u{1b}[") {
        plain.push_str(&rest[..at]);
        let escape = &rest[at + 2..];
        rest = escape.find(|c: char| ('@'..='~').contains(&c)).map_or("", |end| &escape[end + 1..]);
    }
    plain + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use bollard_buildkit_proto::google::protobuf::Timestamp;

    fn vertex(digest: &str, name: &str, error: &str) -> Vertex {
        Vertex {
            digest: digest.to_owned(),
            name: name.to_owned(),
            started: Some(Timestamp::default()),
            error: error.to_owned(),
            ..Vertex::default()
        }
    }

    fn log(vertex: &str, text: &str) -> VertexLog {
        VertexLog { vertex: vertex.to_owned(), msg: text.as_bytes().to_vec(), ..VertexLog::default() }
    }

    #[test]
    fn steps_and_output_are_told_once_and_the_one_that_failed_is_remembered() {
        let mut progress = Progress::default();
        let mut lines = Vec::new();
        for news in [
            StatusResponse {
                vertexes: vec![vertex("a", "[internal] load build definition from Dockerfile", "")],
                ..StatusResponse::default()
            },
            StatusResponse {
                vertexes: vec![
                    Vertex { cached: true, ..vertex("b", "[stage-1 1/2] FROM base", "") },
                    vertex("c", "[build 2/2] RUN make", ""),
                ],
                logs: vec![log("c", "first\nsec")],
                ..StatusResponse::default()
            },
            StatusResponse {
                vertexes: vec![
                    vertex("b", "[stage-1 1/2] FROM base", "context canceled"),
                    vertex("c", "[build 2/2] RUN make", "exit code: 2"),
                ],
                logs: vec![log("c", "ond\n\nlast")],
                ..StatusResponse::default()
            },
        ] {
            progress.take(news, &mut |line| lines.push(line));
        }
        let step = |place: &str, instruction: &str, is_cached| BuildLine::Step {
            place: place.into(),
            instruction: instruction.into(),
            is_cached,
        };
        let output = |text: &str| BuildLine::Output(text.into());
        let expect =
            [step("1/2", "FROM base", true), step("build 2/2", "RUN make", false), output("first"), output("second")];
        assert_eq!(lines, expect);
        let tail = ["first", "second", "last"].map(str::to_owned).to_vec();
        assert_eq!(progress.failure(), ("build 2/2 RUN make".to_owned(), tail));
    }

    #[test]
    fn only_the_last_lines_are_kept() {
        let mut progress = Progress::default();
        for n in 0..50 {
            progress.log(&log("a", &format!("line {n}\n")), &mut |_| ());
        }
        progress.failed = Some("a".to_owned());
        let (_, tail) = progress.failure();
        assert_eq!((tail.len(), tail[0].as_str()), (TAIL_LINES, "line 38"));
    }

    #[test]
    fn colours_are_taken_off() {
        for (painted, plain) in [
            ("\u{1b}[91mlast words\n", "last words\n"),
            ("\u{1b}[0m\u{1b}[1;31mä\u{1b}[0m b", "ä b"),
            ("plain [0m", "plain [0m"),
            ("cut \u{1b}[9", "cut "),
        ] {
            assert_eq!(without_colours(painted), plain);
        }
    }
}
