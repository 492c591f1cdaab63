//! Folds a path into a form that any viewer may see: `/reset/x7Kq2` becomes `/reset/:id`.
//!
//! A segment stays only if it reads as words, and nothing is decoded. So a folded path has only ASCII letters, digits
//! and `/._-:`. A secret that reads as words cannot be told from them, except by the segment before it.

pub const PATH_MAX_BYTES: usize = 100;
const SEGMENTS_MAX: usize = 8;
const SEGMENT_MAX_BYTES: usize = 31;
const WORD_MAX_BYTES: usize = 15;
/// Abbreviations such as `cgi` are this short.
const ABBREVIATION_MAX_BYTES: usize = 4;
/// One odd place is usual, where two words are joined.
const RANDOM_FROM: usize = 2;
const FOLDED: &[u8] = b":id";
const CUT: &[u8] = b"/...";

/// For each letter, a bit for each letter that often follows it in words.
#[rustfmt::skip]
const FOLLOWERS: [u32; 26] = [
    bits("bcdfgiklmnprstuvwxy"), bits("aeilorsuy"), bits("acehiklorstuy"), bits("adegilmorsuy"),
    bits("abcdefgilmnpqrstvwxy"), bits("aefilortuy"), bits("aeghilnorsu"), bits("aeiotu"), bits("abcdefglmnoprstvz"),
    bits("aeou"), bits("aeiosu"), bits("adeilopstuy"), bits("abeimopsuy"), bits("acdefgiklnostuvy"),
    bits("abcdfgiklmnoprstuvwxy"), bits("adehiloprstu"), bits("u"), bits("acdegiklmnorstuvy"), bits("acehikloptsuwy"),
    bits("acehilorstuy"), bits("abcdegilmnprst"), bits("aeio"), bits("aehinos"), bits("pt"), bits("emnops"), bits("ae"),
];

const fn bits(letters: &str) -> u32 {
    let (mut bits, mut at) = (0, 0);
    while at < letters.len() {
        bits |= 1 << (letters.as_bytes()[at] - b'a');
        at += 1;
    }
    bits
}

/// It needs no allocation.
#[derive(Debug, Clone)]
pub struct FoldedPath {
    bytes: [u8; PATH_MAX_BYTES],
    length: u8,
}

impl FoldedPath {
    /// `path` has no query.
    pub fn of(path: &str) -> FoldedPath {
        let (mut folded, mut before) = (FoldedPath { bytes: [0; PATH_MAX_BYTES], length: 0 }, &b""[..]);
        let segments = path.strip_prefix('/').unwrap_or(path).as_bytes().split(|byte| *byte == b'/');
        for (index, segment) in segments.enumerate() {
            let (stem, extension) = split_extension(segment);
            let stem = if reads_as_words(stem) && !may_be_secret(before, stem) { stem } else { FOLDED };
            let length = usize::from(folded.length) + 1 + stem.len() + extension.len();
            if index == SEGMENTS_MAX || length + CUT.len() > PATH_MAX_BYTES {
                folded.push(CUT);
                break;
            }
            folded.push(b"/");
            folded.push(stem);
            folded.push(extension);
            before = segment;
        }
        folded
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }

    pub fn as_str(&self) -> &str {
        std::str::from_utf8(self.as_bytes()).unwrap_or_default()
    }

    fn push(&mut self, part: &[u8]) {
        self.bytes[usize::from(self.length)..][..part.len()].copy_from_slice(part);
        self.length += part.len() as u8;
    }
}

#[rustfmt::skip]
fn split_extension(segment: &[u8]) -> (&[u8], &[u8]) {
    let (stem, extension) = segment.split_at(segment.iter().rposition(|byte| *byte == b'.').unwrap_or(segment.len()));
    match extension {
        b".css" | b".csv" | b".gif" | b".html" | b".jpeg" | b".jpg" | b".js" | b".json" | b".mp3" | b".mp4" | b".pdf"
        | b".php" | b".png" | b".svg" | b".txt" | b".webp" | b".woff2" | b".xml" | b".zip" => (stem, extension),
        _ => (segment, &[]),
    }
}

#[rustfmt::skip]
fn may_be_secret(before: &[u8], segment: &[u8]) -> bool {
    segment.len() >= 8 && before.split(is_separator).any(|word| matches!(
        word.strip_suffix(b"s").unwrap_or(word),
        b"activate" | b"confirm" | b"invitation" | b"invite" | b"key" | b"magic" | b"reset" | b"secret" | b"share"
        | b"token" | b"unsubscribe" | b"verify"
    ))
}

fn is_separator(byte: &u8) -> bool {
    matches!(byte, b'.' | b'_' | b'-')
}

fn reads_as_words(segment: &[u8]) -> bool {
    segment.len() <= SEGMENT_MAX_BYTES && segment.split(is_separator).map(randomness).sum::<usize>() < RANDOM_FROM
}

/// In how many places a name, which may be in camel case, is unlike words.
fn randomness(name: &[u8]) -> usize {
    match name {
        [b'v', b'0'..=b'9'] | b"2fa" | b"graphql" | b"i18n" | b"k8s" | b"oauth2" | b"s3" | b"xmlrpc" => 0,
        b"ajax" | b"db" | b"json" | b"pdf" | b"wp" => 0,
        _ if !name.iter().all(u8::is_ascii_alphabetic) => RANDOM_FROM,
        _ if name.len() <= ABBREVIATION_MAX_BYTES && name.iter().all(u8::is_ascii_lowercase) => odd_pairs(name).min(1),
        _ => name.chunk_by(|_, next| next.is_ascii_lowercase()).map(randomness_of_word).sum(),
    }
}

fn randomness_of_word(word: &[u8]) -> usize {
    match word.len() {
        2 => usize::from(!matches!(word, b"By" | b"Id")) + odd_pairs(word),
        3..=WORD_MAX_BYTES => odd_pairs(word),
        _ => RANDOM_FROM,
    }
}

fn odd_pairs(letters: &[u8]) -> usize {
    let index = |letter: u8| letter.to_ascii_lowercase() - b'a';
    letters.windows(2).filter(|pair| FOLLOWERS[usize::from(index(pair[0]))] & (1 << index(pair[1])) == 0).count()
}
