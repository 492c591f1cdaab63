//! What a release was made from: a Git commit, and the deployer's message. It is for display, and decides nothing.

use serde::{Deserialize, Serialize};
use std::fmt;

use crate::chain::shorten;

/// For each of the branch, the subject and the message.
pub const SOURCE_TEXT_MAX_BYTES: usize = 200;

/// Any part may be unknown, and is then empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseSource {
    pub commit: String,
    pub branch: String,
    /// The first line of the commit's message.
    pub subject: String,
    /// Whether the working tree differed from the commit; `None` if that could not be checked.
    pub dirty: Option<bool>,
    pub message: String,
}

/// Whether this is a commit's hash, which may be abbreviated.
pub fn is_commit(text: &str) -> bool {
    (7..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl ReleaseSource {
    pub fn is_empty(&self) -> bool {
        self.commit.is_empty() && self.message.is_empty()
    }

    /// Makes each text one short line. A long subject is no reason to refuse a deployment.
    #[must_use]
    pub fn bounded(self) -> ReleaseSource {
        let [branch, subject, message] = [self.branch, self.subject, self.message].map(|text| {
            let is_direction = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
            let words = text.split(|c: char| c.is_whitespace() || c.is_control() || is_direction(c));
            shorten(&Vec::from_iter(words.filter(|word| !word.is_empty())).join(" "), SOURCE_TEXT_MAX_BYTES)
        });
        ReleaseSource { commit: self.commit, branch, subject, dirty: self.dirty, message }
    }
}

/// `3f2a1bc on main with uncommitted changes, "Fix the cart"; MESSAGE`
impl fmt::Display for ReleaseSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if !self.commit.is_empty() {
            let branch = if self.branch.is_empty() { String::new() } else { format!(" on {}", self.branch) };
            let subject = if self.subject.is_empty() { String::new() } else { format!(", \"{}\"", self.subject) };
            let changes = match self.dirty {
                Some(true) => " with uncommitted changes",
                Some(false) => "",
                None => ", not checked for changes",
            };
            parts.push(format!("{:.7}{branch}{changes}{subject}", self.commit));
        }
        parts.extend(Some(self.message.clone()).filter(|message| !message.is_empty()));
        // In Wherry's messages, backticks mark a command that the reader is advised to run.
        f.write_str(&parts.join("; ").replace('`', "'"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_one_short_line_of_plain_text() {
        let source = ReleaseSource {
            commit: "3f2a1bc".repeat(5),
            branch: "main".to_owned(),
            subject: "Run\r\n\u{1b}`make`\u{202e}".to_owned(),
            dirty: Some(true),
            message: " hotfix ".to_owned(),
        };
        assert_eq!(source.bounded().to_string(), "3f2a1bc on main with uncommitted changes, \"Run 'make'\"; hotfix");
        let long = ReleaseSource { message: "é".repeat(SOURCE_TEXT_MAX_BYTES), ..ReleaseSource::default() }.bounded();
        assert!(long.message.len() <= SOURCE_TEXT_MAX_BYTES && long.to_string().starts_with('é'));
    }
}
