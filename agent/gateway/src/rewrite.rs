//! Replaces what a pattern matches in a path or URL, with a limit on the result. Pure.

use regex_lite::Regex;

use crate::error_page::ErrorPage;
use crate::limits::HEAD_MAX_BYTES;

/// For the worst case of one replacement, in which each `$` stands for the whole match.
const ESTIMATE_MAX_BYTES: usize = 16 * HEAD_MAX_BYTES;

/// `None` if nothing matches.
pub fn replace_all(pattern: &Regex, text: &str, replacement: &str) -> Result<Option<String>, ErrorPage> {
    let (mut replaced, mut end) = (String::new(), None);
    let references = replacement.bytes().filter(|byte| *byte == b'$').count();
    for groups in pattern.captures_iter(text) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_replaces_as_the_library_does_up_to_the_limit() {
        let regex = |pattern| Regex::new(pattern).unwrap();
        for (pattern, replacement) in [("^", "/v2"), ("a(.)", "${1}$$"), ("", "-"), ("^.+$", "/x")] {
            let expected = regex(pattern).replace_all("/a1/a2", replacement).into_owned();
            assert_eq!(replace_all(&regex(pattern), "/a1/a2", replacement), Ok(Some(expected)));
        }
        assert_eq!(replace_all(&regex("b"), "/a", "c"), Ok(None));
        let long = "a".repeat(10_000);
        assert_eq!(replace_all(&regex(""), &long, &long), Err(ErrorPage::LONG_PATH));
        assert_eq!(replace_all(&regex(".*"), &long, &"$0".repeat(10_000)), Err(ErrorPage::LONG_PATH));
    }
}
