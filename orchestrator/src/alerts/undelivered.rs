//! Why a receiver has not taken a message, and what that means for the channel's queue.

use std::fmt::Display;
use std::time::Duration;

#[derive(Debug)]
pub struct Undelivered {
    pub message: String,
    pub retry_after: Option<Duration>,
    /// Repeating this message would only block the next ones.
    pub is_final: bool,
    pub fault: Fault,
}

/// What may be to blame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Another message would fail too.
    Receiver,
    /// Another message might be accepted.
    Content,
    /// The other recipients of the e-mail have got it.
    Recipient,
}

impl Undelivered {
    pub fn from(why: impl Display) -> Undelivered {
        Undelivered { message: why.to_string(), retry_after: None, is_final: false, fault: Fault::Receiver }
    }
}
