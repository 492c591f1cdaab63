//! An error and its causes as one line.
//!
//! Pure. Used where programs end with an error.

use std::error::Error;

/// Joins an error and its sources with colons, skipping any source whose text is already included.
pub fn in_one_line(error: &(dyn Error + 'static)) -> String {
    let mut line = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let words = error.to_string();
        if !line.contains(&words) {
            line = format!("{line}: {words}");
        }
        cause = error.source();
    }
    line
}

/// Cuts the middle out of a text of more than `max_bytes`. The end stays, because it says what to do.
pub fn shorten(text: &str, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    let half = max_bytes.saturating_sub(3) / 2;
    format!("{}...{}", &text[..text.floor_char_boundary(half)], &text[text.ceil_char_boundary(text.len() - half)..])
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    enum Outer {
        #[error("cannot read f: {0}")]
        Telling(#[source] io::Error),
        #[error("cannot read f")]
        Silent(#[source] io::Error),
    }

    #[test]
    fn a_cause_is_told_once() {
        let cause = || io::Error::other("the disk is gone");
        assert_eq!(in_one_line(&Outer::Telling(cause())), "cannot read f: the disk is gone");
        assert_eq!(in_one_line(&Outer::Silent(cause())), "cannot read f: the disk is gone");
    }
}
