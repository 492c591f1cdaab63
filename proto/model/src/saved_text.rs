//! Decodes a token or a value as editors and shells save it. Windows PowerShell's `>` writes UTF-16.

use std::io::{self, Read};

/// UTF-8, or UTF-16 with a byte-order mark. The mark is not a part of the text.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| match bytes.as_chunks::<2>() {
        (pairs, []) => char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>().ok(),
        _ => None,
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => std::str::from_utf8(rest).ok().map(str::to_owned),
    };
    // UTF-16 without a mark can be valid UTF-8, in which every other character is NUL.
    text.filter(|text| !text.contains('\0'))
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8 text"))
}

/// Decodes the first `max_bytes` of `input`.
pub fn read(input: impl Read, max_bytes: usize) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.take(max_bytes as u64).read_to_end(&mut bytes)?;
    decode(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_and_utf16_are_decoded() {
        let (text, marked) = ("pä👩\r\n", "\u{feff}pä👩\r\n");
        let units = |order: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(order));
        for bytes in [text.into(), marked.into(), units(u16::to_le_bytes), units(u16::to_be_bytes)] {
            assert_eq!(read(&bytes[..], 100).unwrap(), text, "{bytes:?}");
        }
        for bytes in [&b"caf\xe9"[..], b"a\0b\0", b"\xff\xfea\0b", b"\xff\xfe\x00\xd8"] {
            assert!(decode(bytes).is_err(), "{bytes:?}");
        }
    }
}
