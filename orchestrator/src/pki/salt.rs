//! Passwords and URLs as the content of sealed blobs.

use tonic::Status;

/// Random bytes before a stored password. Any deployer can mount a secret whose digest it knows, and can have digests
/// computed, so a password must not have the digest of its own text.
const SALT_BYTES: usize = 16;

/// The content of the blob in which a password is stored.
pub fn salted(password: &str) -> Result<Vec<u8>, Status> {
    let mut content = vec![0; SALT_BYTES];
    getrandom::fill(&mut content).map_err(|error| Status::internal(error.to_string()))?;
    content.extend(password.as_bytes());
    Ok(content)
}

/// The text in such a blob.
pub fn unsalted(content: &[u8]) -> String {
    String::from_utf8_lossy(content.get(SALT_BYTES..).unwrap_or_default()).into_owned()
}
