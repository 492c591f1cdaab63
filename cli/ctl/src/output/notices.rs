//! Decides when the notices of an apply are printed: those about data first, and an unchanged one only on request.
//!
//! The cluster keeps the hashes of the notices that came with a project's last release, so every laptop decides alike.
//! Only notices of kinds that may be left out are ever hashed.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::mem::take;

use proto::digest::hash_u64;

use super::Terminal;
use super::style::{BOLD, DIM, paint};
use crate::notice::{NoticeKind, Weight};

#[derive(Debug, Default)]
pub struct Brevity {
    /// Minor notices wait for those of the servers, which may be about data.
    holds_back: bool,
    hides_unchanged: bool,
    /// The hashes of the last release.
    known: BTreeSet<u64>,
    /// Those of this apply, for the next.
    given: BTreeSet<u64>,
    held: Vec<(NoticeKind, String)>,
    hidden: usize,
}

impl Brevity {
    pub fn of_apply(hides_unchanged: bool) -> Brevity {
        Brevity { holds_back: true, hides_unchanged, ..Brevity::default() }
    }

    pub fn begin(&mut self, known: &BTreeSet<u64>) {
        self.known.clone_from(known);
        self.given.clear();
    }

    pub fn hides_unchanged(&self) -> bool {
        self.hides_unchanged
    }

    pub fn hashes(&self) -> Vec<u64> {
        self.given.iter().copied().collect()
    }
}

impl Terminal {
    /// Prints a notice to stderr, and records it.
    pub fn notice(&mut self, kind: NoticeKind, text: impl Display) {
        let text = text.to_string();
        self.give(kind, hash_u64(&text), text);
    }

    pub fn notices(&mut self, kind: NoticeKind, texts: impl IntoIterator<Item: Display>) {
        texts.into_iter().for_each(|text| self.notice(kind, text));
    }

    /// A notice that has only moved to another line of the file is unchanged.
    pub fn file_notices<'n>(&mut self, notices: impl IntoIterator<Item = &'n compose::Notice>) {
        let mut notices = Vec::from_iter(notices);
        notices.sort_by_key(|notice| NoticeKind::Compose(notice.kind).weight() != Weight::Data);
        for notice in notices {
            self.give(NoticeKind::Compose(notice.kind), hash_u64(&notice.text), notice.to_string());
        }
    }

    pub fn server_notes<'n>(&mut self, notes: impl IntoIterator<Item = &'n String>) {
        self.notices(NoticeKind::Server, notes);
        self.finish_notices();
    }

    /// Prints what was held back, and how much was left out. Later notices are printed at once.
    pub fn finish_notices(&mut self) {
        self.brevity.holds_back = false;
        for (kind, text) in take(&mut self.brevity.held) {
            self.print_notice(kind, &text);
        }
        let text = match take(&mut self.brevity.hidden) {
            0 => return,
            1 => "1 note is unchanged since the last release; --notes shows it".to_owned(),
            count => format!("{count} notes are unchanged since the last release; --notes shows them"),
        };
        self.say(&paint(DIM, &text));
    }

    fn give(&mut self, kind: NoticeKind, hash: u64, text: String) {
        let (weight, brevity) = (kind.weight(), &mut self.brevity);
        let is_optional = matches!(weight, Weight::Warning | Weight::Minor);
        if is_optional {
            brevity.given.insert(hash);
        }
        // The servers have kept the hashes of their own notices by their own kinds.
        if brevity.hides_unchanged && (is_optional || kind == NoticeKind::Server) && brevity.known.contains(&hash) {
            brevity.hidden += 1;
        } else if brevity.holds_back && weight == Weight::Minor {
            brevity.held.push((kind, text.clone()));
        } else {
            self.print_notice(kind, &text);
        }
        self.noticed.push((kind, text));
    }

    fn print_notice(&mut self, kind: NoticeKind, text: &str) {
        match kind {
            NoticeKind::Server | NoticeKind::RegistrySilent => self.say_wrapped(&paint(DIM, "note: "), text),
            NoticeKind::Build(_) => self.say(&format!("{} {text}", paint(BOLD, "note:"))),
            NoticeKind::RequestsFail => self.say(&format!("warning: {text}")),
            NoticeKind::ChangedForPreview => self.say_wrapped("  ", text),
            NoticeKind::TaskKilled => self.say(text),
            _ => self.notes([text]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use compose::NoticeKind::{IgnoredSetting, MisplacedSetting, NoEffect};

    /// What an apply prints, and the hashes that it sends.
    fn apply(line: u32, known: &BTreeSet<u64>, hides_unchanged: bool) -> (String, BTreeSet<u64>) {
        let (mut terminal, _, err) = Terminal::buffered();
        terminal.brevity = Brevity::of_apply(hides_unchanged);
        terminal.brevity.begin(known);
        let notice =
            |(kind, text): (_, &str)| compose::Notice { file: "f".into(), line, col: 1, text: text.into(), kind };
        terminal
            .file_notices(&[(NoEffect, "minor"), (IgnoredSetting, "warning"), (MisplacedSetting, "data")].map(notice));
        terminal.notice(NoticeKind::VolumeUnmounted, "unmounted");
        let hashes = terminal.brevity.hashes().into_iter().collect();
        terminal.server_notes(&["lost".to_owned(), "reminder".to_owned()]);
        assert_eq!(terminal.noticed.len(), 6, "a source judges all of them");
        (err.text().replace("note: ", "").replace('\n', "|"), hashes)
    }

    #[test]
    fn data_comes_first_and_is_never_left_out() {
        let (first, mut known) = apply(1, &BTreeSet::new(), true);
        assert_eq!(first, "f:1:1: data|f:1:1: warning|unmounted|lost|reminder|f:1:1: minor|");
        assert_eq!(known, ["minor", "warning"].iter().map(hash_u64).collect());
        known.extend(["reminder", "data", "unmounted"].iter().map(hash_u64));
        let summary = "3 notes are unchanged since the last release; --notes shows them";
        assert_eq!(apply(2, &known, true).0, format!("f:2:1: data|unmounted|lost|{summary}|"));
        assert_eq!(apply(1, &known, false).0, first);
    }
}
