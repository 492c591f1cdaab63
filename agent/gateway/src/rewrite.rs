//! Replaces what a pattern matches in a path or URL, with limits on the work and on the result. Pure.

use proto_route::{regex, states_of};
use regex_lite::Regex;

use crate::error_page::ErrorPage;
use crate::limits::{HEAD_MAX_BYTES, REWRITE_STEPS_MAX};

/// For the worst case of one replacement, in which each `$` stands for the whole match.
const ESTIMATE_MAX_BYTES: usize = 16 * HEAD_MAX_BYTES;

#[derive(Debug)]
pub struct Pattern {
    pub regex: Regex,
    states: usize,
}

impl Pattern {
    pub fn new(text: &str) -> Result<Pattern, String> {
        regex(text).map(|regex| Pattern { states: states_of(&regex), regex })
    }

    /// `None` if nothing matches. `steps` counts the work for one request, over all its patterns.
    pub fn replace_all(&self, text: &str, replacement: &str, steps: &mut usize) -> Result<Option<String>, ErrorPage> {
        let (mut replaced, mut end) = (String::new(), None);
        let references = replacement.bytes().filter(|byte| *byte == b'$').count();
        let mut matches = self.regex.captures_iter(text);
        loop {
            // Each search may read all that is left of the text.
            *steps += self.states * (text.len() - end.unwrap_or(0));
            if *steps > REWRITE_STEPS_MAX {
                return Err(ErrorPage::LONG_PATH);
            }
            let Some(groups) = matches.next() else { break };
            let Some(whole) = groups.get(0) else { continue };
            if replaced.len() > HEAD_MAX_BYTES || references * whole.len() > ESTIMATE_MAX_BYTES {
                return Err(ErrorPage::LONG_PATH);
            }
            replaced.push_str(&text[end.unwrap_or(0)..whole.start()]);
            groups.expand(replacement, &mut replaced);
            end = Some(whole.end());
        }
        let Some(end) = end else { return Ok(None) };
        replaced.push_str(&text[end..]);
        if replaced.len() > HEAD_MAX_BYTES { Err(ErrorPage::LONG_PATH) } else { Ok(Some(replaced)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replace_all(pattern: &str, text: &str, replacement: &str) -> Result<Option<String>, ErrorPage> {
        Pattern::new(pattern).unwrap().replace_all(text, replacement, &mut 0)
    }

    #[test]
    fn it_replaces_as_the_library_does_up_to_the_limits() {
        for (pattern, replacement) in [("^", "/v2"), ("a(.)", "${1}$$"), ("", "-"), ("^.+$", "/x")] {
            let expected = Regex::new(pattern).unwrap().replace_all("/a1/a2", replacement).into_owned();
            assert_eq!(replace_all(pattern, "/a1/a2", replacement), Ok(Some(expected)));
        }
        assert_eq!(replace_all("b", "/a", "c"), Ok(None));
        let long = "a".repeat(10_000);
        assert_eq!(replace_all(r"^https?://www\.example\.com/(.*)", &long, ""), Ok(None));
        assert_eq!(replace_all("", &long, &long), Err(ErrorPage::LONG_PATH));
        assert_eq!(replace_all(".*", &long, &"$0".repeat(10_000)), Err(ErrorPage::LONG_PATH));
        assert_eq!(replace_all(".*b|a", &long, ""), Err(ErrorPage::LONG_PATH), "each match reads to the end");
        let (costly, mut steps) = (Pattern::new("^b{100}").unwrap(), 0);
        let passed = (0..32).take_while(|_| costly.replace_all(&long, "", &mut steps).is_ok()).count();
        assert!((1..32).contains(&passed), "the limit is on the sum");
    }
}
