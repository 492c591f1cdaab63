//! Cryptography: encryption of secrets (sealing), the cluster's CA, and server certificates.
//!
//! Authorization is in `access`. The only State change is creating the CA. Private keys are stored only encrypted.

pub mod authority;
pub mod certificates;
pub mod key_file;
pub mod salt;
pub mod seal;
pub mod sealer;
#[cfg(test)]
mod tests;
