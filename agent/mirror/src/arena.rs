//! Byte strings that are packed into shared chunks. An allocation for each file would take several times the memory.

use std::io::{Error, Result};
use std::sync::Arc;

use crate::codec::{Decoder, Encode};

const OFFSET_BITS: u32 = 16;
/// A longer string has a chunk of its own.
const CHUNK_BYTES: usize = 1 << OFFSET_BITS;
const MAX_CHUNKS: usize = 1 << (u32::BITS - OFFSET_BITS);
/// The longest encoding of a string's length.
const LENGTH_BYTES: usize = 5;

/// Where a string is: its chunk, and its offset there.
pub type At = u32;

/// Strings are only ever added. A clone shares those that are there.
#[derive(Clone, Default)]
pub struct Arena {
    chunks: Vec<Arc<Vec<u8>>>,
    bytes: usize,
}

impl Arena {
    pub fn push(&mut self, string: &[u8]) -> Result<At> {
        let needed = string.len() + LENGTH_BYTES;
        if self.chunks.last().is_none_or(|last| last.len() + needed > CHUNK_BYTES) {
            if self.chunks.len() == MAX_CHUNKS {
                return Err(Error::other("the list of the volume's files is too large; remove some files"));
            }
            self.chunks.push(Arc::new(Vec::with_capacity(needed.max(CHUNK_BYTES))));
        }
        let last = self.chunks.len() - 1;
        let chunk = Arc::make_mut(&mut self.chunks[last]);
        let at = (last << OFFSET_BITS | chunk.len()) as At;
        chunk.string(string);
        self.bytes += string.len();
        Ok(at)
    }

    pub fn get(&self, at: At) -> &[u8] {
        let rest = &self.chunks[(at >> OFFSET_BITS) as usize][at as usize % CHUNK_BYTES..];
        match rest {
            [len @ 0..=0x7f, rest @ ..] => &rest[..usize::from(*len)],
            _ => Decoder(rest).string().unwrap_or_default(),
        }
    }

    /// The sum of the strings' lengths.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_of_any_length_are_found_again_and_a_clone_keeps_its_own() {
        let lengths = [0, 1, 127, 128, 60_000, 5_268, CHUNK_BYTES, 0, 3 * CHUNK_BYTES, 7];
        let (strings, mut arena) = (lengths.map(|len| vec![len as u8; len]), Arena::default());
        let places = strings.each_ref().map(|string| arena.push(string).unwrap());
        let mut clone = arena.clone();
        let (ours, theirs) = (arena.push(b"ours").unwrap(), clone.push(b"theirs").unwrap());
        assert_eq!((arena.get(ours), clone.get(theirs)), (&b"ours"[..], &b"theirs"[..]));
        assert!(places.iter().zip(&strings).all(|(at, string)| arena.get(*at) == string && clone.get(*at) == string));
    }
}
