//! Logging setup for all programs: one line per event on standard error.
//!
//! Colours are used only on a terminal. Control characters are escaped to prevent terminal injection.

use std::io::{self, IsTerminal, Write};
use tracing_subscriber::EnvFilter;

/// Bounds standard error, if that is a file opened for appending: beyond so many bytes it is rotated to `FILE.1`.
pub const MAX_BYTES_VARIABLE: &str = "WHERRY_LOG_MAX_BYTES";
const ROTATE_EVERY: std::time::Duration = std::time::Duration::from_secs(5);

/// Installs the logger with the filter in WHERRY_LOG, or else `usual`. Does nothing if one is already installed.
pub fn open(usual: &str) {
    if let Some(max_bytes) = std::env::var(MAX_BYTES_VARIABLE).ok().and_then(|text| text.parse().ok()) {
        std::thread::spawn(move || {
            loop {
                std::thread::sleep(ROTATE_EVERY);
                let _no_line_meanwhile = io::stderr().lock();
                // There is nowhere to report a failure.
                let _ = std::fs::read_link("/proc/self/fd/2").and_then(|path| rotate(&path, max_bytes));
            }
        });
    }
    let filter = EnvFilter::try_from_env("WHERRY_LOG").unwrap_or_else(|_| EnvFilter::new(usual));
    // A line that cannot be written is dropped. To report that on standard error would panic, as on a full disk.
    let journal = tracing_subscriber::fmt().log_internal_errors(false).with_env_filter(filter);
    let _ = if io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none() {
        journal.with_writer(io::stderr).try_init()
    } else {
        // `Plain` scans whole lines; tracing's per-character sanitizer is too slow for thousands of lines a second.
        journal.with_ansi(false).with_ansi_sanitization(false).with_writer(|| Plain(io::stderr())).try_init()
    };
}

/// Truncates also if the copy fails, as it does on a full disk.
fn rotate(path: &std::path::Path, max_bytes: u64) -> io::Result<()> {
    if std::fs::metadata(path)?.len() <= max_bytes {
        return Ok(());
    }
    let copied = std::fs::copy(path, format!("{}.1", path.display()));
    std::fs::File::create(path).and(copied).map(drop)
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
    fn a_log_is_rotated_only_when_it_is_too_long_and_its_writer_goes_on() {
        let path = std::env::temp_dir().join(format!("wherry-journal-{}", std::process::id()));
        let mut log = std::fs::File::options().create_new(true).append(true).open(&path).unwrap();
        for line in ["one\n", "two\n", "3\n"] {
            log.write_all(line.as_bytes()).unwrap();
            rotate(&path, 5).unwrap();
        }
        let take =
            |path| std::fs::read_to_string(&path).and_then(|text| std::fs::remove_file(path).map(|()| text)).unwrap();
        assert_eq!([path.with_extension("1"), path].map(take), ["one\ntwo\n", "3\n"]);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_program_outlives_a_full_disk_under_its_log() {
        const IS_CHILD: &str = "WHERRY_TEST_LOG_IS_FULL";
        if std::env::var_os(IS_CHILD).is_some() {
            open("info");
            return tracing::error!("this line does not fit");
        }
        let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
        let mut again = std::process::Command::new(std::env::current_exe().unwrap());
        again.args(["a_program_outlives_a_full_disk", "--nocapture"]).env(IS_CHILD, "1").env_remove("WHERRY_LOG");
        let said = String::from_utf8(again.stderr(full).output().unwrap().stdout).unwrap();
        assert!(said.contains("1 passed"), "{said}");
    }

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
