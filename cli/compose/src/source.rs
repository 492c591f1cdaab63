//! Keeps a file's source text to locate a `$` for error messages, since parsed values lose quotes and line folds.
//!
//! Created by `assemble` for files that contain a `$`.

use std::cell::OnceCell;

use super::tree::Mark;

pub struct Source {
    text: Box<str>,
    /// The offset of each line, computed lazily.
    lines: OnceCell<Vec<usize>>,
}

// === impl Source ===

impl Source {
    pub fn new(text: &str) -> Source {
        Source { text: text.into(), lines: OnceCell::new() }
    }

    /// The position of the `nth` `$` (from 0) in the value that starts at `at`; falls back to `at`.
    pub fn dollar(&self, at: Mark, nth: usize) -> Mark {
        let lines = self.lines.get_or_init(|| {
            let ends = self.text.match_indices('\n').map(|(end, _)| end + 1);
            std::iter::once(0).chain(ends).collect()
        });
        let found = || {
            let line = *lines.get(at.line as usize - 1)?;
            let (before, _) = self.text[line..].char_indices().nth(at.col as usize - 1)?;
            let value = line + before;
            let dollar = value + self.text[value..].match_indices('$').nth(nth)?.0;
            let number = lines.partition_point(|begin| *begin <= dollar);
            let col = self.text[*lines.get(number - 1)?..dollar].chars().count() + 1;
            Some(Mark { line: u32::try_from(number).ok()?, col: u32::try_from(col).ok()?, ..at })
        };
        if at.line == 0 || at.col == 0 { at } else { found().unwrap_or(at) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dollar_signs_are_found_behind_quotes_and_folds() {
        let source = Source::new("a: \"ä $x\"\nb: >\n  one\n  $y $z\nc: 1");
        let place = |line, col, nth| {
            let at = source.dollar(Mark { file: 3, line, col }, nth);
            (at.file, at.line, at.col)
        };
        assert_eq!(place(1, 4, 0), (3, 1, 7));
        assert_eq!(place(2, 4, 1), (3, 4, 6));
        assert_eq!(place(5, 4, 0), (3, 5, 4), "none: where the value begins");
        assert_eq!(place(9, 1, 0), (3, 9, 1));
    }
}
