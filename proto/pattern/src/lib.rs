//! The regular expressions of `ctl logs --grep`, which mean the same in ctl and on the nodes.
//!
//! They are compiled to a DFA of bounded size, so a search takes time in proportion to its text, whatever the pattern.
//! They match a line as a terminal shows it, without its escape sequences.

mod escapes;

use regex_automata::MatchKind;
use regex_automata::dfa::{Automaton, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::prefilter::Prefilter;
use regex_automata::util::syntax;

pub use escapes::ESCAPE;

/// The longest pattern that nodes search for.
pub const TEXT_MAX_BYTES: usize = 4096;
const COMPILED_MAX_BYTES: Option<usize> = Some(8 << 20);

#[derive(Debug)]
pub struct Pattern {
    dfa: Box<dense::DFA<Vec<u32>>>,
    /// Finds the literals with which every match begins, if there are such.
    prefixes: Option<Prefilter>,
}

fn dialect() -> syntax::Config {
    syntax::Config::new().unicode(false).utf8(false)
}

/// Checks the length and the syntax, which is much cheaper than compiling.
pub fn is_searchable(text: &str) -> bool {
    text.len() <= TEXT_MAX_BYTES && !has_unicode_flag(text) && syntax::parse_with(text, &dialect()).is_ok()
}

/// If another crate turns on Unicode's tables, parsing `(?iu)` with wide classes takes many seconds. The flag `x`
/// could hide a `u` behind spaces.
fn has_unicode_flag(text: &str) -> bool {
    text.split("(?").skip(1).any(|group| {
        let rest = group.trim_start_matches(['i', 'm', 's', 'R', 'U', 'u', 'x']);
        group[..group.len() - rest.len()].contains(['u', 'x']) && rest.starts_with([')', ':', '-'])
    })
}

impl Pattern {
    /// `None` if it is invalid or too complex.
    pub fn new(text: &str) -> Option<Pattern> {
        let dfa = dense::Builder::new()
            .configure(
                dense::Config::new().dfa_size_limit(COMPILED_MAX_BYTES).determinize_size_limit(COMPILED_MAX_BYTES),
            )
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(COMPILED_MAX_BYTES))
            .syntax(dialect())
            .build(text)
            .ok()?;
        let prefixes =
            Prefilter::from_hir_prefix(MatchKind::LeftmostFirst, &syntax::parse_with(text, &dialect()).ok()?);
        Some(Pattern { dfa: Box::new(dfa), prefixes })
    }

    /// `line` has no line feed. The carriage returns that a terminal adds are ignored.
    pub fn matches(&self, line: &[u8]) -> bool {
        let line = escapes::without_escapes(line);
        let end = line.iter().rposition(|byte| *byte != b'\r').map_or(0, |last| last + 1);
        self.dfa.try_search_fwd(&regex_automata::Input::new(&line[..end]).earliest(true)) != Ok(None)
    }

    /// The first offset from `from` on at which a match may begin, in a text of many lines that has no `ESCAPE`.
    pub fn next_candidate(&self, text: &[u8], from: usize) -> Option<usize> {
        match &self.prefixes {
            Some(prefixes) => prefixes.find(text, (from..text.len()).into()).map(|span| span.start),
            None => Some(from),
        }
    }
}
