//! What the user sees: tables, JSON and YAML on stdout, progress and diagnostics on stderr.
//!
//! Never talks to a server. `Terminal` is the only way a command writes, so that tests read what a user would.

pub mod calls;
pub mod data_notes;
pub mod findings;
pub mod jobs;
pub mod json;
pub mod notices;
pub mod paths;
pub mod plan;
pub mod port_runs;
pub mod progress;
pub mod style;
pub mod table;
pub mod timetable;
pub mod usage;
pub mod variables;
pub mod views;
pub mod volumes;

pub use proto::size;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::sync::{Arc, Mutex, PoisonError};

use crate::notice::NoticeKind;
use crate::platform::terminal;
use style::{BOLD, paint};

/// A command's stdout and stderr, and the capabilities of the terminal.
pub struct Terminal {
    out: Box<dyn Write + Send>,
    err: Box<dyn Write + Send>,
    /// Columns tables must fit into; `None` when stdout is not a terminal.
    pub width: Option<usize>,
    /// Stderr is a terminal that can be redrawn.
    pub live: bool,
    /// Height of the terminal on stderr, in lines.
    pub height: usize,
    /// Stdout is a terminal: `--watch` redraws.
    pub out_is_terminal: bool,
    /// Stdin and stderr are terminals, so prompts are possible.
    pub can_ask: bool,
    /// Something was written to stdout.
    pub has_printed: bool,
    /// The notices that have been given.
    pub noticed: Vec<(NoticeKind, String)>,
    pub brevity: notices::Brevity,
    /// Stdout is kept for one document, so all else that is printed goes to stderr.
    pub is_diverted: bool,
    /// If set, it gets what is printed instead of stdout, for a document.
    pub collected: Option<String>,
}

impl std::fmt::Debug for Terminal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Terminal").field("width", &self.width).field("live", &self.live).finish_non_exhaustive()
    }
}

/// A buffer shared with a test.
#[derive(Debug, Clone, Default)]
pub struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Buffer {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Terminal {
    /// The process's own streams. Colours follow NO_COLOR, CLICOLOR, CLICOLOR_FORCE, TERM and whether it is a terminal.
    pub fn of_process() -> Terminal {
        let out_is_terminal = io::stdout().is_terminal();
        let err_is_terminal = io::stderr().is_terminal();
        let dumb = !terminal::enable_escapes();
        let width = out_is_terminal.then(|| window(io::stdout()).0);
        Terminal {
            width,
            live: err_is_terminal && !dumb,
            height: window(io::stderr()).1,
            out_is_terminal: out_is_terminal && !dumb,
            can_ask: io::stdin().is_terminal() && err_is_terminal,
            has_printed: false,
            noticed: Vec::new(),
            brevity: Default::default(),
            is_diverted: false,
            collected: None,
            out: Box::new(anstream::AutoStream::auto(io::stdout())),
            err: Box::new(anstream::AutoStream::auto(io::stderr())),
        }
    }

    /// Writes everything to the process's stderr, without colours, and asks nothing.
    #[cfg(target_os = "linux")]
    pub fn on_stderr() -> Terminal {
        let plain = || Box::new(anstream::StripStream::new(io::stderr()));
        Terminal { out: plain(), err: plain(), ..Terminal::buffered().0 }
    }

    /// A terminal that is two buffers, without colours: (terminal, stdout, stderr).
    pub fn buffered() -> (Terminal, Buffer, Buffer) {
        let (out, err) = (Buffer::default(), Buffer::default());
        (Terminal::on(out.clone(), err.clone()), out, err)
    }

    /// A terminal on these buffers, without colours.
    pub fn on(out: Buffer, err: Buffer) -> Terminal {
        Terminal {
            out: Box::new(Plain(out)),
            err: Box::new(Plain(err)),
            width: None,
            live: false,
            height: 24,
            out_is_terminal: false,
            can_ask: false,
            has_printed: false,
            noticed: Vec::new(),
            brevity: Default::default(),
            is_diverted: false,
            collected: None,
        }
    }

    /// Writes to stdout and flushes.
    pub fn print(&mut self, text: &str) -> io::Result<()> {
        if let Some(collected) = &mut self.collected {
            collected.extend(anstream::adapter::strip_str(text));
            // A question may follow, which refers to it.
            if self.can_ask {
                self.say_inline(text);
            }
            return Ok(());
        } else if self.is_diverted {
            self.say_inline(text);
            return Ok(());
        }
        self.has_printed = true;
        self.out.write_all(text.as_bytes())?;
        self.out.flush()
    }

    /// Like `line`, after a cursor movement that `NO_COLOR` must not strip. Only if `out_is_terminal`.
    pub fn redraw(&mut self, movement: &str, text: &str) -> io::Result<()> {
        io::stdout().write_all(movement.as_bytes())?;
        self.line(text)
    }

    /// Writes a line to stdout.
    pub fn line(&mut self, text: &str) -> io::Result<()> {
        self.print(&format!("{text}\n"))
    }

    /// Writes a line to stderr, ignoring write errors.
    pub fn say(&mut self, text: &str) {
        self.say_inline(&format!("{text}\n"));
    }

    /// Prints a `note:` line to stderr for each item. An apply uses `notice` instead.
    pub fn notes(&mut self, notes: impl IntoIterator<Item: Display>) {
        notes.into_iter().for_each(|note| self.say_wrapped(&paint(BOLD, "note: "), &note.to_string()));
    }

    /// Prints `head` and `text` to stderr, word-wrapped with a hanging indent if stdout is a terminal. Container log
    /// lines, which start with `|`, are not wrapped.
    pub fn say_wrapped(&mut self, head: &str, text: &str) {
        for line in text.trim_end().lines() {
            let words = line.trim_start();
            let blanks = line.len() - words.len();
            let indent = table::seen(head) + blanks;
            let below = if head.trim().is_empty() { indent + 2 } else { indent };
            let width = self.width.filter(|_| !words.starts_with('|')).map(|width| width.saturating_sub(below));
            for (number, part) in table::wrap(words, width).iter().enumerate() {
                match number {
                    0 => self.say(&format!("{head}{:blanks$}{part}", "")),
                    _ => self.say(&format!("{:below$}{part}", "")),
                }
            }
        }
    }

    /// Writes to stderr without a newline.
    pub fn say_inline(&mut self, text: &str) {
        let _ = self.err.write_all(text.as_bytes()).and_then(|()| self.err.flush());
    }

    /// The width for progress output, queried each time because the window may be resized.
    pub fn progress_width(&self) -> usize {
        if self.live { window(io::stderr()).0 } else { 120 }
    }
}

/// Removes colours on the way into a buffer.
struct Plain(Buffer);

impl Write for Plain {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let plain = anstream::adapter::strip_bytes(bytes).into_vec();
        self.0.write_all(&plain)?;
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The terminal's columns and lines, falling back to `COLUMNS` and `LINES`, then to 80 by 24.
pub(crate) fn window(stream: impl terminal::Stream) -> (usize, usize) {
    let (columns, lines) = terminal::size(stream).unwrap_or_default();
    let said = |name: &str| std::env::var(name).ok().and_then(|value| value.parse().ok());
    (known(columns, said("COLUMNS"), 80), known(lines, said("LINES"), 24))
}

/// The first non-zero size of the terminal's and the environment's, or `otherwise`.
fn known(of_terminal: usize, of_environment: Option<usize>, otherwise: usize) -> usize {
    let mut told = [Some(of_terminal), of_environment].into_iter().flatten();
    told.find(|n| *n > 0).unwrap_or(otherwise)
}

#[cfg(test)]
mod tests {
    use super::known;

    #[test]
    fn a_terminal_that_does_not_know_its_size_has_that_of_the_environment() {
        assert_eq!(known(132, Some(100), 80), 132);
        assert_eq!(known(0, Some(100), 80), 100);
        assert_eq!(known(0, Some(0), 80), 80);
        assert_eq!(known(0, None, 80), 80);
    }
}
