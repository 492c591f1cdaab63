//! Content hashes for specs and blobs.

use serde::Serialize;
use sha2::{Digest, Sha256};
use std::fmt::Write;

/// SHA-256 in 64 hexadecimal digits.
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes))
}

pub fn hex(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        let _ = write!(out, "{byte:02x}");
    }
    out
}

/// The first 64 bits of SHA-256.
pub fn sha256_u64(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(*Sha256::digest(bytes).first_chunk().expect("it has 32 bytes"))
}

/// The first 64 bits of the SHA-256 of a value's canonical JSON: maps are ordered, so equal values hash equally.
pub fn hash_u64<T: Serialize>(value: &T) -> u64 {
    let json = serde_json::to_vec(value).expect("vocabulary types have string keys and no failing serializer");
    sha256_u64(&json)
}

/// [`hash_u64`] in 16 hexadecimal digits.
pub fn short_hash<T: Serialize>(value: &T) -> String {
    format!("{:016x}", hash_u64(value))
}

/// Compares two byte strings in constant time; only their lengths can leak.
pub fn same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.iter().zip(other).fold(0, |differences, (a, b)| differences | (a ^ b)) == 0
}
