//! Turns what a program writes to its terminal into rows of styled text, so that no escape sequence reaches a browser.

use avt::observer::DirtyRows;
use avt::{Cell, Color, Observation, Observer, Row, Terminal};
use proto::v1;
use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

pub const COLUMNS: RangeInclusive<u32> = 2..=400;
pub const ROWS: RangeInclusive<u32> = 2..=150;
/// In one frame. Of faster output, the older rows are lost.
const SCROLLED_MAX: usize = 200;
/// The rest of a row takes the style of its last span.
const SPANS_MAX: usize = 100;

pub struct Screen {
    terminal: Terminal,
    dirty: DirtyRows,
    changed: BTreeSet<usize>,
    scrolled: Scrolled,
    /// The beginning of a character whose other bytes have not come yet.
    pending: Vec<u8>,
}

#[derive(Default)]
struct Scrolled(VecDeque<Row>);

impl Observer for Scrolled {
    type Output = ();

    fn evicted(&mut self, _: &mut Observation<'_>, row: &Row) {
        self.0.drain(..usize::from(self.0.len() == SCROLLED_MAX));
        self.0.push_back(row.clone());
    }

    fn end(&mut self, _: &mut Observation<'_>) {}
}

impl std::fmt::Debug for Screen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Screen").finish_non_exhaustive()
    }
}

impl Screen {
    /// The size must be within `COLUMNS` and `ROWS`.
    pub fn new(size: v1::TerminalSize) -> Screen {
        let terminal = Terminal::new(size.columns as usize, size.rows as usize).expect("the size is not zero");
        let (changed, dirty) = ((0..size.rows as usize).collect(), DirtyRows::new());
        Screen { terminal, dirty, changed, scrolled: Scrolled::default(), pending: Vec::new() }
    }

    /// Eight bytes can mean 65 535 characters, so the caller bounds time and memory by writing small pieces.
    pub fn write(&mut self, bytes: &[u8]) {
        self.pending.extend_from_slice(bytes);
        let tail = self.pending.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
        let whole = self.pending.len() - tail;
        let text = String::from_utf8_lossy(&self.pending[..whole]);
        self.changed.extend(self.terminal.feed_with(&*text, (&mut self.dirty, &mut self.scrolled)).0);
        self.pending.drain(..whole);
    }

    pub fn resize(&mut self, size: v1::TerminalSize) {
        self.terminal.resize_with(size.columns as usize, size.rows as usize, (&mut self.dirty, &mut self.scrolled));
        self.changed = (0..size.rows as usize).collect();
    }

    /// What has changed since the last call.
    pub fn frame(&mut self) -> v1::TerminalFrame {
        let ((columns, rows), cursor) = (self.terminal.size(), self.terminal.cursor());
        let changed = std::mem::take(&mut self.changed).into_iter();
        v1::TerminalFrame {
            size: Some(v1::TerminalSize { columns: columns as u32, rows: rows as u32 }),
            rows: changed.filter_map(|index| Some(styled(index, self.terminal.screen().row(index)?))).collect(),
            scrolled: self.scrolled.0.drain(..).map(|row| styled(0, &row)).collect(),
            cursor_row: cursor.row as u32,
            cursor_column: cursor.col.min(columns - 1) as u32,
            cursor_hidden: !cursor.visible,
            application_cursor: self.terminal.cursor_key_app_mode(),
            bracketed_paste: self.terminal.bracketed_paste_mode(),
            ..v1::TerminalFrame::default()
        }
    }
}

fn styled(index: usize, row: &Row) -> v1::TerminalRow {
    let used = row.cells().iter().rposition(|cell| cell.char() != ' ' || !cell.pen().is_default());
    let (mut spans, mut before) = (Vec::<v1::TerminalSpan>::new(), None::<&Cell>);
    for cell in row.cells()[..used.map_or(0, |last| last + 1)].iter().filter(|cell| cell.width() > 0) {
        let is_alike = before.replace(cell).is_some_and(|b| b.pen() == cell.pen() && b.width() + cell.width() == 2);
        let continues = is_alike || spans.len() == SPANS_MAX;
        match spans.last_mut().filter(|_| continues) {
            Some(span) => {
                span.text.push(cell.char());
                span.wide = false;
            }
            None => spans.push(span(cell)),
        }
    }
    v1::TerminalRow { index: index as u32, spans }
}

fn span(cell: &Cell) -> v1::TerminalSpan {
    let number = |color| match color {
        Color::Indexed(index) => u32::from(index),
        Color::RGB(rgb) => u32::from_be_bytes([1, rgb.r, rgb.g, rgb.b]),
    };
    let pen = cell.pen();
    v1::TerminalSpan {
        text: cell.char().into(),
        foreground: pen.foreground().map(number),
        background: pen.background().map(number),
        bold: pen.is_bold(),
        italic: pen.is_italic(),
        underline: pen.is_underline(),
        inverse: pen.is_inverse(),
        wide: cell.width() == 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame_after(output: &[u8]) -> v1::TerminalFrame {
        let mut screen = Screen::new(v1::TerminalSize { columns: 400, rows: 3 });
        screen.write(b"$\r\n");
        screen.frame();
        output.chunks(1).for_each(|byte| screen.write(byte));
        screen.frame()
    }

    fn texts(rows: &[v1::TerminalRow]) -> Vec<&str> {
        rows.iter().flat_map(|row| &row.spans).map(|span| span.text.as_str()).collect()
    }

    #[test]
    fn a_frame_has_the_changed_rows_with_their_styles() {
        let frame = frame_after(&["né\x1b[38;2;1;2;3m日本\x1b[m\x1b(0q\x1b(B".as_bytes(), b"\xff!"].concat());
        assert_eq!(texts(&frame.rows), ["né", "日", "本", "─\u{fffd}!"]);
        let (row, span) = (&frame.rows[0], &frame.rows[0].spans[1]);
        assert_eq!((row.index, span.wide, span.foreground, frame.cursor_column), (1, true, Some(0x0101_0203), 9));
    }

    #[test]
    fn a_frame_is_bounded() {
        let frame = frame_after(String::from_iter((1..=1_000).map(|line| format!("{line}\r\n"))).as_bytes());
        assert_eq!((frame.scrolled.len(), texts(&frame.scrolled).pop()), (SCROLLED_MAX, Some("998")));
        let frame = frame_after("\x1b[31ma\x1b[32mb".repeat(150).as_bytes());
        assert_eq!((texts(&frame.rows).len(), texts(&frame.rows).concat().len()), (SPANS_MAX, 300));
    }
}
