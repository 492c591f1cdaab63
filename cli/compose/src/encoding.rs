//! Decodes manifests and env files: UTF-8, or UTF-16 with a byte-order mark, as Windows editors write it.
//!
//! Never guesses a code page: anything else is rejected at the first invalid byte.

use std::borrow::Cow;

use super::tree::{Fault, Mark};

const HINT: &str = "save the file as UTF-8";

/// The text of a file, without its byte-order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Fault> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes).map(Cow::Owned),
        [0, first, 0, second, ..] | [first, 0, second, 0, ..] if *first != 0 && *second != 0 => {
            Err(Fault::new(START, "the file is encoded as UTF-16 without a byte-order mark", HINT))
        }
        _ => utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)).map(Cow::Borrowed),
    }
}

const START: Mark = Mark { file: 0, line: 1, col: 1 };

fn utf8(bytes: &[u8]) -> Result<&str, Fault> {
    std::str::from_utf8(bytes).map_err(|e| {
        let (good, rest) = bytes.split_at(e.valid_up_to());
        let byte = rest.first().copied().unwrap_or_default();
        let message = format!("the byte 0x{byte:02x} is not UTF-8 text");
        Fault::new(mark_after(&String::from_utf8_lossy(good)), message, HINT)
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Fault> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(bytes.len());
    for decoded in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        match decoded {
            Ok(c) => text.push(c),
            Err(e) => {
                let message = format!("the code unit 0x{:04x} is not valid UTF-16", e.unpaired_surrogate());
                return Err(Fault::new(mark_after(&text), message, HINT));
            }
        }
    }
    match rest {
        [] => Ok(text),
        _ => Err(Fault::new(mark_after(&text), "the file ends with an incomplete UTF-16 character", HINT)),
    }
}

/// The line and column just after the end of `text`.
pub fn mark_after(text: &str) -> Mark {
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX).saturating_add(1);
    let last_line = text.rsplit('\n').next().unwrap_or_default();
    Mark { line: count(text.matches('\n').count()), col: count(last_line.chars().count()), ..Mark::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_editors_save() {
        let text = "a: Zoë\nb: 👩\n";
        let units = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
        let with = |mark: &[u8], rest: Vec<u8>| [mark, &rest].concat();
        for bytes in [
            text.as_bytes().to_vec(),
            with(b"\xef\xbb\xbf", text.as_bytes().to_vec()),
            with(b"\xff\xfe", units(u16::to_le_bytes)),
            with(b"\xfe\xff", units(u16::to_be_bytes)),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
        }
    }

    #[test]
    fn what_is_neither_is_refused_where_it_stands() {
        for (bytes, want) in [
            (&b"a: 1\nb: caf\xe9\n"[..], "2:7: the byte 0xe9 is not UTF-8 text"),
            (b"a\0:\0 \x001\0", "1:1: the file is encoded as UTF-16 without a byte-order mark"),
            (b"\0a\0:\0 \x001", "1:1: the file is encoded as UTF-16 without a byte-order mark"),
            (b"\xff\xfea\0\x00\xd8b\0", "1:2: the code unit 0xd800 is not valid UTF-16"),
            (b"\xff\xfea\0b", "1:2: the file ends with an incomplete UTF-16 character"),
        ] {
            let fault = decode(bytes).expect_err(want);
            assert_eq!(format!("{}:{}: {}", fault.at.line, fault.at.col, fault.message), want);
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }
}
