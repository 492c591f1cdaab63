//! Decides when "unauthenticated" is the cluster's answer, and not just one server's. Pure.
//!
//! A removed server refuses a valid client, and a server without a leader may not know that a client was revoked. So
//! the refusals must outnumber the answers of servers that accept the client but reach no leader.

use tonic::{Code, Status};

/// The refusals of one call, less the answers that contradict them.
#[derive(Debug, Default)]
pub(super) struct Refusals(usize);

impl Refusals {
    pub(super) fn count(&mut self, status: &Status) {
        if status.code() == Code::Unauthenticated {
            self.0 += 1;
        } else if has_no_leader(status) {
            self.0 = self.0.saturating_sub(1);
        }
    }

    /// Never before each of the `servers` has been asked.
    pub(super) fn are_final(&self, servers: usize) -> bool {
        self.0 >= servers.max(1)
    }
}

pub(super) fn has_no_leader(status: &Status) -> bool {
    status.metadata().contains_key(proto::NO_LEADER)
}

#[cfg(test)]
mod tests {
    use tonic::metadata::MetadataValue;

    use super::*;

    /// After how many attempts the client gives up, if the servers answer like this in turn.
    fn attempts(answers: &[&Status]) -> Option<usize> {
        let mut refusals = Refusals::default();
        (1..=100).zip(answers.iter().cycle()).find_map(|(attempt, status)| {
            refusals.count(status);
            refusals.are_final(answers.len()).then_some(attempt)
        })
    }

    #[test]
    fn a_revoked_client_is_told_so_but_a_removed_server_locks_nobody_out() {
        let (refusal, down) = (Status::unauthenticated("revoked"), Status::unavailable("connection refused"));
        let mut no_leader = Status::unavailable("no leader");
        no_leader.metadata_mut().insert(proto::NO_LEADER, MetadataValue::from_static("1"));
        assert_eq!(attempts(&[&refusal]), Some(1));
        assert_eq!(attempts(&[&refusal, &refusal, &refusal]), Some(3));
        assert_eq!(attempts(&[&refusal, &refusal, &down]), Some(4));
        assert_eq!(attempts(&[&refusal, &refusal, &no_leader]), Some(5));
        assert_eq!(attempts(&[&refusal, &no_leader, &no_leader]), None);
        assert_eq!(attempts(&[&refusal, &no_leader, &down]), None);
    }
}
