//! Removes a terminal's escape sequences (ECMA-48), such as colours and links, as the web console's `plain` does.

use std::borrow::Cow;
use std::ops::RangeInclusive;

/// The byte with which each sequence begins.
pub const ESCAPE: u8 = 0x1b;
const BELL: u8 = 0x07;

pub fn without_escapes(line: &[u8]) -> Cow<'_, [u8]> {
    if !line.contains(&ESCAPE) {
        return Cow::Borrowed(line);
    }
    let (mut shown, mut rest) = (Vec::with_capacity(line.len()), line);
    while let Some(at) = rest.iter().position(|byte| *byte == ESCAPE) {
        shown.extend_from_slice(&rest[..at]);
        rest = &rest[at + 1..];
        // A sequence that is cut short hides no text.
        rest = after_sequence(rest).unwrap_or(rest);
    }
    shown.extend_from_slice(rest);
    Cow::Owned(shown)
}

/// `bytes` follow an `ESCAPE`.
fn after_sequence(bytes: &[u8]) -> Option<&[u8]> {
    let (rest, last) = match bytes {
        [b'[', rest @ ..] => (skip(skip(rest, b'0'..=b'?'), b' '..=b'/'), b'@'..=b'~'),
        [b']', rest @ ..] => {
            let end = &rest[rest.iter().position(|byte| [BELL, ESCAPE].contains(byte))?..];
            return end.strip_prefix(&[BELL]).or_else(|| end.strip_prefix(&[ESCAPE, b'\\']));
        }
        _ => (skip(bytes, b' '..=b'/'), b'0'..=b'~'),
    };
    rest.split_first().filter(|(byte, _)| last.contains(*byte)).map(|(_, rest)| rest)
}

fn skip(bytes: &[u8], range: RangeInclusive<u8>) -> &[u8] {
    &bytes[bytes.iter().take_while(|byte| range.contains(*byte)).count()..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_shown_is_left() {
        for (line, shown) in [
            ("\x1b[1;38;5;196mWARN\x1b[m \x1b[2Kdisk=\x1b[0m97", "WARN disk=97"),
            ("\x1b[1mgrün\x1b(B\x1b[m!", "grün!"),
            ("\x1b]8;;https://a.test/\x1b\\link\x1b]8;;\x07.", "link."),
            ("\x1b]0;never ended \x1b[0mtext", "]0;never ended text"),
            ("cut \x1b[31", "cut [31"),
            ("\x1b\x1b", ""),
        ] {
            assert_eq!(without_escapes(line.as_bytes()), shown.as_bytes(), "{line:?}");
        }
    }
}
