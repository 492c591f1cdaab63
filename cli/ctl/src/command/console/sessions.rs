//! The one-time codes and the sessions of the console on loopback, which every user of this machine can reach.

use std::collections::VecDeque;
use std::io;

use proto::digest::{hex, same};

pub const CODE_VALID_MS: u64 = 600_000;
/// Of codes, and of sessions. One more ends the oldest.
const KEPT: usize = 32;

#[derive(Default)]
pub struct Sessions {
    /// With the time at which each expires.
    codes: VecDeque<(String, u64)>,
    tokens: VecDeque<String>,
}

impl Sessions {
    pub fn new_code(&mut self, now_ms: u64) -> io::Result<String> {
        let code = secret()?;
        self.codes.push_front((code.clone(), now_ms + CODE_VALID_MS));
        self.codes.truncate(KEPT);
        Ok(code)
    }

    /// Uses the code up, and returns the token of a new session.
    pub fn sign_in(&mut self, code: &str, now_ms: u64) -> Option<String> {
        let place =
            self.codes.iter().position(|(known, until)| same(known.as_bytes(), code.as_bytes()) && now_ms < *until)?;
        self.codes.remove(place);
        self.tokens.push_front(secret().ok()?);
        self.tokens.truncate(KEPT);
        self.tokens.front().cloned()
    }

    pub fn has(&self, token: &str) -> bool {
        self.tokens.iter().any(|known| same(known.as_bytes(), token.as_bytes()))
    }

    pub fn sign_out(&mut self, token: &str) {
        self.tokens.retain(|known| known != token);
    }
}

fn secret() -> io::Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(hex(&bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_works_once_and_in_time() {
        let mut sessions = Sessions::default();
        let code = sessions.new_code(0).unwrap();
        assert_eq!((sessions.sign_in("", 0), sessions.sign_in(&code, CODE_VALID_MS)), (None, None));
        let token = sessions.sign_in(&code, CODE_VALID_MS - 1).unwrap();
        assert_eq!(sessions.sign_in(&code, 0), None);
        assert_eq!([&token, &code, ""].map(|shown| sessions.has(shown)), [true, false, false]);
        sessions.sign_out(&token);
        assert!(!sessions.has(&token));
    }
}
