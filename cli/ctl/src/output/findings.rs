//! The results of checks as lines of text. A command is never wrapped, so that it can be pasted.

use proto::finding::{Finding, Level};

use super::style::{BAD, GOOD, MOVING, paint};
use super::table::one_line;

/// `subject` is a host, or empty.
pub fn lines(subject: &str, finding: &Finding) -> Vec<String> {
    let style = match finding.level {
        Level::Ok => GOOD,
        Level::Warning => MOVING,
        Level::Error => BAD,
    };
    let subject = if subject.is_empty() { String::new() } else { format!("{subject}: ") };
    let first = format!("{} {subject}{}", paint(style, &format!("{:7}", finding.level)), one_line(&finding.message));
    let more = [("fix", &finding.remedy), ("run", &finding.command)].into_iter().filter(|(_, text)| !text.is_empty());
    [first].into_iter().chain(more.map(|(word, text)| format!("        {word}: {}", one_line(text)))).collect()
}
