//! The text form of a join token. It authenticates the joiner and lets the joiner verify the cluster.
//!
//! `wherry-KIND-` and 68 bytes in base64url: cluster, SHA-256 of the authority's certificate, token's id, secret, CRC-32
//! over all of it. Never printed by accident: `Debug` shows its id. Made by a server, read by agents and ctl.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};
use std::fmt;
use std::str::FromStr;

use crate::command;
use crate::id::ClusterId;
pub use crate::states::TokenKind;

/// Bytes of a token's secret: 128 bits.
pub const SECRET_BYTES: usize = 16;
const BODY_BYTES: usize = 8 + 32 + 8 + SECRET_BYTES + 4;
const PREFIX: &str = "wherry-";

#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    pub kind: TokenKind,
    pub cluster: ClusterId,
    /// SHA-256 of the cluster's CA certificate, used to verify the server before sending the secret.
    pub pin: [u8; 32],
    pub id: u64,
    pub secret: [u8; SECRET_BYTES],
}

/// Why a join token cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the join token is empty")]
    Empty,
    #[error(
        "this is not a join token: a join token begins with `wherry-agent-`, `wherry-server-` or \
         `wherry-operator-`"
    )]
    Other,
    /// The end is missing, or something was added.
    #[error("the join token has {found} characters instead of {wanted}: copy the whole token, or create a new token")]
    Length {
        /// The number of characters after the prefix.
        found: usize,
        wanted: usize,
    },
    /// A character was changed.
    #[error("the join token is damaged (its checksum does not match): copy it again, or create a new token")]
    Damaged,
    #[error(
        "this join token is for {}, but {} token is required; create one with `{}`",
        with_article(found),
        with_article(wanted),
        command!("ctl token create {}", wanted)
    )]
    Kind { found: &'static str, wanted: &'static str },
}

/// Prefixes a token kind with "a" or "an".
pub fn with_article(kind: &str) -> String {
    if matches!(kind, "server" | "program") { format!("a {kind}") } else { format!("an {kind}") }
}

// === impl JoinToken ===

impl JoinToken {
    /// Whether the token names this CA certificate, in DER.
    pub fn pins(&self, authority: &[u8]) -> bool {
        Sha256::digest(authority).as_slice() == self.pin
    }

    /// Parses a token and checks that it is of the `wanted` kind.
    pub fn read(text: &str, wanted: TokenKind) -> Result<JoinToken, TokenError> {
        let token: JoinToken = text.parse()?;
        if token.kind != wanted {
            return Err(TokenError::Kind { found: token.kind.as_str(), wanted: wanted.as_str() });
        }
        Ok(token)
    }

    /// The full token text, including the secret. Never log it.
    pub fn reveal(&self) -> String {
        let mut body = Vec::with_capacity(BODY_BYTES);
        body.extend_from_slice(&self.cluster.0.to_be_bytes());
        body.extend_from_slice(&self.pin);
        body.extend_from_slice(&self.id.to_be_bytes());
        body.extend_from_slice(&self.secret);
        body.extend_from_slice(&checksum(self.kind, &body));
        format!("{PREFIX}{}-{}", self.kind.as_str(), URL_SAFE_NO_PAD.encode(body))
    }
}

fn checksum(kind: TokenKind, body: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(kind.as_str().as_bytes());
    hasher.update(body);
    hasher.finalize().to_be_bytes()
}

impl FromStr for JoinToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<JoinToken, TokenError> {
        let text = text.trim();
        if text.is_empty() {
            return Err(TokenError::Empty);
        }
        let of_kind = |kind: TokenKind| {
            let rest = text.strip_prefix(PREFIX)?.strip_prefix(kind.as_str())?.strip_prefix('-')?;
            Some((kind, rest))
        };
        let mut kinds = [TokenKind::Agent, TokenKind::Operator, TokenKind::Server, TokenKind::Program].into_iter();
        let (kind, rest) = kinds.find_map(of_kind).ok_or(TokenError::Other)?;
        let wanted = (BODY_BYTES * 4).div_ceil(3);
        let count = rest.chars().count();
        if count != wanted {
            return Err(TokenError::Length { found: count, wanted });
        }
        let body = URL_SAFE_NO_PAD.decode(rest).map_err(|_| TokenError::Damaged)?;
        let (content, sum) = body.split_at(BODY_BYTES - 4);
        if checksum(kind, content) != *sum {
            return Err(TokenError::Damaged);
        }
        Ok(JoinToken {
            kind,
            cluster: ClusterId(u64::from_be_bytes(part(content, 0))),
            pin: part(content, 8),
            id: u64::from_be_bytes(part(content, 40)),
            secret: part(content, 48),
        })
    }
}

fn part<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({} {:016x})", self.kind.as_str(), self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(kind: TokenKind) -> JoinToken {
        JoinToken { kind, cluster: ClusterId(7), pin: [9; 32], id: 0xab, secret: *b"0123456789abcdef" }
    }

    #[test]
    fn a_token_comes_back_and_does_not_print_itself() {
        for kind in [TokenKind::Agent, TokenKind::Operator, TokenKind::Server] {
            let text = token(kind).reveal();
            assert_eq!(format!("\n {text} \n").parse(), Ok(token(kind)));
            assert_eq!(JoinToken::read(&text, kind), Ok(token(kind)));
        }
        assert_eq!(format!("{:?}", token(TokenKind::Agent)), "JoinToken(agent 00000000000000ab)");
    }

    #[test]
    fn each_cut_and_each_changed_character_is_noticed() {
        let text = token(TokenKind::Agent).reveal();
        for length in 0..text.len() {
            assert!(text[..length].parse::<JoinToken>().is_err(), "cut at {length}");
        }
        for at in 0..text.len() {
            for other in ['A', 'b', '-', ' ', 'ü'] {
                let mut changed: Vec<char> = text.chars().collect();
                if changed[at] == other {
                    continue;
                }
                changed[at] = other;
                let changed: String = changed.into_iter().collect();
                assert!(changed.parse::<JoinToken>().is_err(), "changed at {at} to {other}");
            }
        }
    }

    #[test]
    fn another_kind_and_another_thing_are_told_apart() {
        let text = token(TokenKind::Agent).reveal();
        let wrong = JoinToken::read(&text, TokenKind::Operator);
        assert_eq!(wrong, Err(TokenError::Kind { found: "agent", wanted: "operator" }));
        assert_eq!(text.replace("agent", "operator").parse::<JoinToken>(), Err(TokenError::Damaged));
        assert_eq!("K10abc".parse::<JoinToken>(), Err(TokenError::Other));
        assert_eq!(" \n".parse::<JoinToken>(), Err(TokenError::Empty));
    }
}
