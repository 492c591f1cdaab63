//! The console, in its virtual terminal mode: keys and output are the same escape sequences as on Linux.

use std::io::{self, Read, Write};
use std::time::Duration;

use tokio::io::AsyncWrite;
use winapi_util::console::{mode, screen_buffer_info, set_mode};

/// Standard output or standard error.
pub use winapi_util::AsHandleRef as Stream;

// The flags of `SetConsoleMode`, for input and then for output.
const ENABLE_PROCESSED_INPUT: u32 = 0x1;
const ENABLE_LINE_INPUT: u32 = 0x2;
const ENABLE_ECHO_INPUT: u32 = 0x4;
const ENABLE_VIRTUAL_TERMINAL_INPUT: u32 = 0x200;
const ENABLE_PROCESSED_OUTPUT: u32 = 0x1;
const ENABLE_VIRTUAL_TERMINAL_PROCESSING: u32 = 0x4;
const DISABLE_NEWLINE_AUTO_RETURN: u32 = 0x8;

const CTRL_Z: u8 = 0x1a;
/// No signal tells of a new size.
const SIZE_POLL: Duration = Duration::from_millis(250);

/// Restores the console when dropped.
pub struct Mode {
    input: u32,
    output: Option<u32>,
    /// The Enter key was not echoed either.
    owes_newline: bool,
}

/// Tells when the window's size has changed.
pub struct Resizes(Option<(usize, usize)>);

/// Prepares the console for escape sequences, and returns whether it understands them.
pub fn enable_escapes() -> bool {
    fn enable(stream: impl Stream) -> bool {
        let flags = ENABLE_PROCESSED_OUTPUT | ENABLE_VIRTUAL_TERMINAL_PROCESSING;
        mode(stream.as_handle_ref()).and_then(|before| set_mode(stream, before | flags)).is_ok()
    }
    let is_enabled = enable(io::stdout()) | enable(io::stderr());
    // Consoles do not set TERM. Git Bash does, and may have no console.
    std::env::var_os("TERM").map_or(is_enabled, |term| term != "dumb")
}

/// Whether the shell runs this process as a background job, which is stopped if it reads the terminal.
pub fn is_in_background() -> bool {
    false
}

/// Columns and lines; `None` if it is no console.
pub fn size(stream: impl Stream) -> Option<(usize, usize)> {
    let window = screen_buffer_info(stream).ok()?.window_rect();
    let span = |first: i16, last: i16| usize::try_from(i32::from(last) - i32::from(first) + 1).ok();
    span(window.left, window.right).zip(span(window.top, window.bottom))
}

/// Standard output and standard error. Files and pipes get the bytes unchanged; a console gets them as UTF-8, whatever
/// its code page.
pub fn outputs() -> io::Result<[Box<dyn AsyncWrite + Send + Unpin>; 2]> {
    Ok([Box::new(tokio::io::stdout()), Box::new(tokio::io::stderr())])
}

/// Reads standard input. Blocks; 0 means its end.
pub fn read(buffer: &mut [u8]) -> io::Result<usize> {
    match io::stdin().read(buffer)? {
        // The standard library takes Ctrl-Z for the end, also in raw mode.
        0 if mode(io::stdin()).is_ok_and(|mode| mode & ENABLE_LINE_INPUT == 0) => [CTRL_Z].as_slice().read(buffer),
        count => Ok(count),
    }
}

impl Mode {
    /// Passes every key on. `None` if standard input is no console.
    pub fn raw() -> Option<Mode> {
        let (input, output) = (mode(io::stdin()).ok()?, mode(io::stdout()).ok());
        let cooked = ENABLE_PROCESSED_INPUT | ENABLE_LINE_INPUT | ENABLE_ECHO_INPUT;
        set_mode(io::stdin(), input & !cooked | ENABLE_VIRTUAL_TERMINAL_INPUT).ok()?;
        if let Some(output) = output {
            let _ = set_mode(io::stdout(), output | DISABLE_NEWLINE_AUTO_RETURN);
        }
        Some(Mode { input, output, owes_newline: false })
    }

    /// Does not show what is typed. `None` if standard input is no console.
    pub fn hidden() -> Option<Mode> {
        let input = mode(io::stdin()).ok()?;
        set_mode(io::stdin(), input & !ENABLE_ECHO_INPUT).ok()?;
        Some(Mode { input, output: None, owes_newline: true })
    }
}

impl Drop for Mode {
    fn drop(&mut self) {
        let _ = set_mode(io::stdin(), self.input);
        if let Some(output) = self.output {
            let _ = set_mode(io::stdout(), output);
        }
        if self.owes_newline {
            let _ = io::stderr().write_all(b"\n");
        }
    }
}

impl Resizes {
    pub fn watch() -> io::Result<Resizes> {
        Ok(Resizes(size(io::stdout())))
    }

    pub async fn next(&mut self) {
        let before = self.0;
        while self.0 == before {
            tokio::time::sleep(SIZE_POLL).await;
            self.0 = size(io::stdout());
        }
    }
}
