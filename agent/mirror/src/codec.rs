//! The encoding of files and messages: LEB128 numbers, and byte strings with their length.

use std::io::{Error, ErrorKind, Result};

use twox_hash::XxHash3_128;

use crate::error::{ensure, invalid};
use crate::pass::Stamp;

/// Opens every file. The last byte is the version of the on-disk format.
pub const FILE_HEADER: &[u8; 8] = b"WHMIRRD\x01";

pub type Hash = [u8; 16];

pub trait Encode {
    fn number(&mut self, number: u64) -> &mut Self;
    fn string(&mut self, bytes: &[u8]) -> &mut Self;
    fn stamp(&mut self, stamp: &Stamp) {
        self.number(stamp.generation).number(stamp.is_consistent.into()).number(stamp.names.len() as u64);
        for name in &stamp.names {
            self.string(name.as_bytes());
        }
    }
}

impl Encode for Vec<u8> {
    fn number(&mut self, mut number: u64) -> &mut Self {
        while number >= 0x80 {
            self.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.push(number as u8);
        self
    }

    fn string(&mut self, bytes: &[u8]) -> &mut Self {
        self.number(bytes.len() as u64).extend_from_slice(bytes);
        self
    }
}

/// The bytes that are not decoded yet.
pub struct Decoder<'a>(pub &'a [u8]);

impl<'a> Decoder<'a> {
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk().ok_or_else(|| invalid("a record is truncated"))?;
        self.0 = rest;
        Ok(*array)
    }

    pub fn number<T: TryFrom<u64>>(&mut self) -> Result<T> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return T::try_from(number).map_err(|_| invalid("a number is too large"));
            }
        }
        Err(invalid("a number is too long"))
    }

    pub fn string(&mut self) -> Result<&'a [u8]> {
        let len = self.number()?;
        self.0.split_off(..len).ok_or_else(|| invalid("a string is truncated"))
    }

    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let len = self.number()?;
        ensure(len <= self.0.len(), "a list is truncated")?;
        let mut items = Vec::with_capacity(len);
        for _ in 0..len {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub fn stamp(&mut self) -> Result<Stamp> {
        Ok(Stamp {
            generation: self.number()?,
            is_consistent: self.number::<u8>()? == 1,
            names: self
                .list(|d| String::from_utf8(d.string()?.to_vec()).map_err(|_| invalid("a name is not UTF-8")))?,
        })
    }
}

/// The content of a file: header, body, and the digest of both.
pub struct Record {
    pub bytes: Vec<u8>,
    pub digest: Hash,
}

impl Record {
    pub fn new(body: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut bytes = FILE_HEADER.to_vec();
        body(&mut bytes);
        let digest = checksum(&bytes);
        bytes.extend(digest);
        Self { bytes, digest }
    }

    /// Returns the body and the digest.
    pub fn open(bytes: &[u8]) -> Result<(Decoder<'_>, Hash)> {
        let (content, digest) = bytes.split_last_chunk().ok_or_else(|| invalid("the file is truncated"))?;
        ensure(checksum(content) == *digest, "the checksum is wrong")?;
        let body = content.strip_prefix(FILE_HEADER).ok_or_else(|| {
            Error::new(ErrorKind::Unsupported, "a newer version of Wherry wrote this file; run `ctl cluster upgrade`")
        })?;
        Ok((Decoder(body), *digest))
    }
}

pub fn checksum(bytes: &[u8]) -> Hash {
    XxHash3_128::oneshot(bytes).to_le_bytes()
}
