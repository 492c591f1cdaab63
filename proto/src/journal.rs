//! Logging setup for all programs: one line per event on standard error.
//!
//! Colours are used only on a terminal. Control characters are escaped to prevent terminal injection.

use std::io::{self, IsTerminal, Write};
use tracing_subscriber::EnvFilter;

/// Installs the logger with the filter in WHERRY_LOG, or else `usual`. Does nothing if one is already installed.
pub fn open(usual: &str) {
    let filter = EnvFilter::try_from_env("WHERRY_LOG").unwrap_or_else(|_| EnvFilter::new(usual));
    let journal = tracing_subscriber::fmt().with_env_filter(filter);
    let _ = if io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none() {
        journal.with_writer(io::stderr).try_init()
    } else {
        // `Plain` scans whole lines; tracing's per-character sanitizer is too slow for thousands of lines a second.
        journal.with_ansi(false).with_ansi_sanitization(false).with_writer(|| Plain(io::stderr())).try_init()
    };
}

/// A writer that escapes all control characters except newline and tab.
struct Plain<W>(W);

/// Whether this byte may start a control character.
fn is_suspicious(byte: u8) -> bool {
    // 0xC2 is the first UTF-8 byte of the C1 control characters, U+0080 to U+009F.
    (byte < b' ' && !matches!(byte, b'\n' | b'\t')) || byte == 0x7F || byte == 0xC2
}

impl<W: Write> Write for Plain<W> {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if !lines.iter().copied().any(is_suspicious) {
            return self.0.write(lines);
        }
        let mut plain = String::with_capacity(lines.len() + 16);
        for letter in String::from_utf8_lossy(lines).chars() {
            match letter {
                '\n' | '\t' => plain.push(letter),
                steering if steering.is_control() => plain.extend(steering.escape_default()),
                letter => plain.push(letter),
            }
        }
        self.0.write_all(plain.as_bytes())?;
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_could_steer_a_terminal_is_written_out() {
        let written = |text: &str| {
            let mut plain = Plain(Vec::new());
            plain.write_all(text.as_bytes()).expect("memory takes it");
            String::from_utf8(plain.0).expect("text")
        };
        assert_eq!(written("a line\tof \u{e4} \u{a9}\n"), "a line\tof \u{e4} \u{a9}\n");
        assert_eq!(written("\u{1b}[2Jgone\u{7f}\u{9b}31m\r\n"), "\\u{1b}[2Jgone\\u{7f}\\u{9b}31m\\r\n");
    }
}
