//! Which removed containers answer a `GetPreviousLogs`. Each node chooses among its own, the server among the nodes'.

use std::cmp::Reverse;

use prost::Message;

use crate::v1;

const ANSWER_MAX_BYTES: usize = 2 << 20;

impl v1::GetPreviousLogsRequest {
    fn wants(&self, log: &v1::PreviousLog) -> bool {
        let Some(key) = &log.service else { return false };
        let is_named = self.targets.iter().any(|target| {
            target.project == key.project
                && (target.service.is_empty() || target.service == key.service)
                && target.slot.is_none_or(|slot| slot == log.slot)
        });
        let span = self.since_unix_ms.unwrap_or(0)..=self.until_unix_ms.unwrap_or(u64::MAX);
        let mut times = log.lines.iter().flat_map(|lines| &lines.at_unix_ns);
        is_named && (!self.has_span() || times.any(|ns| span.contains(&(ns / 1_000_000))))
    }

    fn has_span(&self) -> bool {
        self.since_unix_ms.or(self.until_unix_ms).is_some()
    }
}

impl v1::GetPreviousLogsResponse {
    /// Adds `log` if it is wanted, in the place of older ones if need be.
    pub fn offer(&mut self, request: &v1::GetPreviousLogsRequest, log: v1::PreviousLog) {
        let is_rival = |other: &v1::PreviousLog| {
            other.task == log.task || !request.has_span() && (&other.service, other.slot) == (&log.service, log.slot)
        };
        if !request.wants(&log) || self.logs.iter().any(|other| is_rival(other) && other.task > log.task) {
            return;
        }
        self.logs.retain(|other| !is_rival(other));
        self.logs.push(log);
        self.logs.sort_by_key(|log| Reverse(log.task));
        while self.encoded_len() > ANSWER_MAX_BYTES && self.logs.pop().is_some() {
            self.cut = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_lines::Line;

    fn chosen(since_unix_ms: Option<u64>, bytes: usize) -> (Vec<u64>, bool) {
        let targets = vec![v1::LogTarget { project: "p".into(), ..Default::default() }];
        let request = v1::GetPreviousLogsRequest { targets, since_unix_ms, ..Default::default() };
        let mut answer = v1::GetPreviousLogsResponse::default();
        for (project, slot, task) in [("p", 1, 2), ("p", 1, 4), ("p", 1, 3), ("p", 2, 1), ("other", 1, 5)] {
            let mut lines = v1::LogLines::default();
            lines.push(Line { at_unix_ns: task * 1_000_000, stderr: false, bytes: &vec![0; bytes] });
            let service = Some(v1::ServiceKey { project: project.into(), service: "web".into() });
            answer.offer(&request, v1::PreviousLog { service, slot, task, lines: Some(lines), ..Default::default() });
        }
        (answer.logs.iter().map(|log| log.task).collect(), answer.cut)
    }

    #[test]
    fn the_last_of_each_slot_or_all_of_a_span_as_far_as_they_fit() {
        assert_eq!(chosen(None, 1), (vec![4, 1], false));
        assert_eq!(chosen(Some(2), 1), (vec![4, 3, 2], false));
        assert_eq!(chosen(Some(2), 900_000), (vec![4, 3], true));
    }
}
