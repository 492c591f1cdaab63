//! Reads a join token from a file, standard input or the environment.
//!
//! Never prints the token. Called by `command/context` and `command/cluster`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use proto::join_token::{JoinToken, TokenKind};
use proto::limits::JOIN_TOKEN_MAX_BYTES;

use crate::exit::Failure;
use crate::session::Session;

/// The environment variable used if there is no `--token-file`.
pub const VARIABLE: &str = "WHERRY_TOKEN";
/// The file name that stands for standard input.
pub const STDIN: &str = "-";

/// A join token, as text and parsed.
pub struct TokenText {
    /// Trimmed of surrounding whitespace.
    pub text: String,
    pub token: JoinToken,
}

impl std::fmt::Debug for TokenText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Given(token {:016x})", self.token.id)
    }
}

/// Reads and validates the token, if one was given.
///
/// # Errors
/// The file is unreadable, or the token is malformed or not of this `kind`.
pub fn read(session: &Session, file: Option<&Path>, kind: TokenKind) -> Result<Option<TokenText>, Failure> {
    read_one_of(session, file, kind, kind)
}

/// Like `read`, for a token of the `usual` kind or the `other`.
pub fn read_one_of(
    session: &Session,
    file: Option<&Path>,
    usual: TokenKind,
    other: TokenKind,
) -> Result<Option<TokenText>, Failure> {
    let text = match file {
        Some(path) if path.as_os_str() == STDIN => Some(bounded(io::stdin().lock(), "from standard input")?),
        Some(path) => {
            let path = session.dir.join(path);
            let shown = format!("in {}", path.display());
            Some(bounded(File::open(&path).map_err(|e| unreadable(&shown, &e))?, &shown)?)
        }
        None => session.env.get(VARIABLE).cloned(),
    };
    let Some(text) = text.map(|text| text.trim().to_owned()).filter(|text| file.is_some() || !text.is_empty()) else {
        return Ok(None);
    };
    let token = JoinToken::read(&text, other)
        .or_else(|_| JoinToken::read(&text, usual))
        .map_err(|e| Failure::refused(e.to_string()))?;
    Ok(Some(TokenText { text, token }))
}

/// Reads up to the maximum token length. Longer input must be the wrong file, and is rejected.
fn bounded(from: impl Read, shown: &str) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let limit = JOIN_TOKEN_MAX_BYTES as u64;
    from.take(limit + 1).read_to_end(&mut bytes).map_err(|e| unreadable(shown, &e))?;
    if bytes.len() > JOIN_TOKEN_MAX_BYTES {
        return Err(Failure::refused(format!("the text {shown} is longer than a join token (over {limit} bytes)"))
            .hint("specify a file that contains the output of `ctl token create`"));
    }
    decoded(&bytes)
}

/// The text of a file with a token or a value: UTF-8, or UTF-16 with a byte-order mark. Nothing is trimmed.
pub fn decoded(bytes: &[u8]) -> Result<String, Failure> {
    proto::saved_text::decode(bytes).map_err(|_| {
        Failure::refused("the input is neither UTF-8 text nor UTF-16 with a byte-order mark").hint("save it as UTF-8")
    })
}

fn unreadable(shown: &str, error: &io::Error) -> Failure {
    Failure::refused(format!("the join token {shown} cannot be read: {error}"))
        .hint(format!("specify another file with --token-file (`{STDIN}` for standard input), or set {VARIABLE}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::tests::fake::session;

    fn message(given: Result<Option<TokenText>, Failure>) -> String {
        match given {
            Err(failure) => failure.message,
            Ok(given) => panic!("it was taken: {}", given.is_some()),
        }
    }

    #[test]
    fn a_token_may_be_saved_by_powershell() {
        let dir = tempfile::tempdir().expect("a directory");
        let (session, ..) = session(dir.path().to_owned(), None);
        let (kind, cluster) = (TokenKind::Operator, proto::id::ClusterId(1));
        let text = JoinToken { kind, cluster, pin: [2; 32], id: 3, secret: [4; 16] }.reveal();
        let marked = format!("\u{feff}{text}\r\n");
        for bytes in [Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes)), marked.into_bytes()] {
            std::fs::write(dir.path().join("token"), bytes).expect("writes");
            let given = read(&session, Some(Path::new("token")), kind).expect("is read").expect("is given");
            assert_eq!(given.text, text);
        }
    }

    #[test]
    fn a_file_that_is_none_is_told_by_name_and_not_read_whole() {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut session, ..) = session(dir.path().to_owned(), None);
        let read = |session: &Session, file| read(session, Some(Path::new(file)), TokenKind::Operator);
        assert!(message(read(&session, "none")).contains("none cannot be read"));
        std::fs::write(dir.path().join("long"), vec![b'x'; JOIN_TOKEN_MAX_BYTES + 1]).expect("writes");
        assert!(message(read(&session, "long")).contains("longer than a join token"));
        std::fs::write(dir.path().join("empty"), "\n").expect("writes");
        assert!(!message(read(&session, "empty")).is_empty());
        assert!(message(read(&session, "/dev/zero")).contains("longer than a join token"));
        // Without a file the variable; without both there is none.
        let of_variable = |session: &Session| super::read(session, None, TokenKind::Operator);
        assert!(of_variable(&session).expect("none").is_none());
        session.env.insert(VARIABLE.to_owned(), "no token".to_owned());
        assert!(!message(of_variable(&session)).is_empty());
    }
}
