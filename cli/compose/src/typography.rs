//! Repairs copy-and-paste damage before parsing: typographic quotes, no-break spaces and Markdown code fences.
//!
//! Changes only quotes and whitespace that are YAML syntax, never the inside of a value. Preserves line numbers. Used
//! for manifests and env files.

use std::borrow::Cow;

use super::tree::{Fault, Mark};

const FENCE: &str = "```";
/// How many characters to search for a closing typographic quote. A longer value was not typed by hand.
const QUOTE_MAX: usize = 1_000;

#[derive(Debug, PartialEq, Eq)]
pub struct CorrectedText<'t> {
    pub text: Cow<'t, str>,
    /// Notes about the repairs, with their positions.
    pub remarks: Vec<(Mark, String)>,
}

/// The ASCII equivalent of a typographic quote.
pub fn plain_quote(c: char) -> Option<char> {
    match c {
        '“' | '”' | '„' | '‟' => Some('"'),
        '‘' | '’' | '‚' | '‛' => Some('\''),
        _ => None,
    }
}

/// Whether `c` is a non-ASCII space, such as a no-break space.
pub fn is_odd_space(c: char) -> bool {
    !c.is_ascii() && c.is_whitespace() && !matches!(c, '\u{85}' | '\u{2028}' | '\u{2029}')
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t') || is_odd_space(c)
}

/// Applies all repairs to a YAML text.
pub fn yaml(text: &str) -> Result<CorrectedText<'_>, Fault> {
    let mut meant = without_fences(text)?;
    if meant.text.contains(|c| is_odd_space(c) || plain_quote(c).is_some()) {
        let mut lines = Lines::default();
        for (number, line) in (1..).zip(meant.text.split_inclusive('\n')) {
            lines.line(number, line);
        }
        meant.remarks.extend(lines.turned.map(|at| {
            let message = "typographic quotes here are read as plain quotes. If the curly quotes are part of \
                 the value, put plain quotes around the whole value";
            (at, message.to_owned())
        }));
        meant.text = Cow::Owned(lines.out);
    }
    Ok(meant)
}

/// Strips Markdown code fences and any text outside them.
pub fn without_fences(text: &str) -> Result<CorrectedText<'_>, Fault> {
    let whole = CorrectedText { text: Cow::Borrowed(text), remarks: Vec::new() };
    if !text.contains(FENCE) {
        return Ok(whole);
    }
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let fences: Vec<usize> = (0..lines.len()).filter(|n| lines[*n].starts_with(FENCE)).collect();
    let is_blank = |part: &[&str]| part.iter().all(|line| line.trim().is_empty());
    let inside = match *fences.as_slice() {
        [] => return Ok(whole),
        [first, last] => first + 1..last,
        [one] if is_blank(&lines[..one]) || lines[one].trim() != FENCE => one + 1..lines.len(),
        [one] if is_blank(&lines[one + 1..]) => 0..one,
        [one, ..] => {
            let at = place(one + 1);
            let message = format!("the file has more than one {FENCE} code block");
            return Err(Fault::new(at, message, "remove everything except the contents of the Compose file"));
        }
    };
    let outside = |n: &usize| !inside.contains(n) && !fences.contains(n) && !lines[*n].trim().is_empty();
    let remarks = (0..lines.len()).find(outside).map(|n| {
        let message = format!("this text is outside the {FENCE} code block and is ignored");
        (place(n + 1), message)
    });
    let line = |(n, line): (usize, &&str)| if inside.contains(&n) { (*line).to_owned() } else { "\n".to_owned() };
    Ok(CorrectedText {
        text: Cow::Owned(lines.iter().enumerate().map(line).collect()),
        remarks: remarks.into_iter().collect(),
    })
}

fn place(line: usize) -> Mark {
    Mark { line: u32::try_from(line).unwrap_or(u32::MAX), col: 1, ..Mark::default() }
}

/// A block scalar (`|`, `>`) whose lines are being read.
struct Block {
    /// Column of the key or the dash it belongs to: its lines are indented further.
    parent: usize,
    /// Whether the first line is indented with non-ASCII spaces; if so, all lines are assumed to be.
    is_odd: Option<bool>,
}

/// A minimal YAML scanner that only distinguishes syntax from the contents of values.
#[derive(Default)]
struct Lines {
    out: String,
    /// The position of the first typographic quote.
    turned: Option<Mark>,
    block: Option<Block>,
    /// A quote that was opened on an earlier line.
    quote: Option<char>,
    /// Nesting depth of `[` and `{`.
    flow: usize,
    /// Column of the last key or dash.
    parent: usize,
}

// === impl Lines ===

impl Lines {
    fn line(&mut self, number: u32, line: &str) {
        let content = line.trim_end_matches(['\r', '\n']);
        let ending = &line[content.len()..];
        let mut rest = content;
        if let Some(quote) = self.quote.take() {
            rest = self.quoted(rest, quote);
        } else if self.is_of_block(content) {
            rest = "";
        } else if content.trim().is_empty() {
            self.out.push_str(content);
            rest = "";
        }
        let mut column = content[..content.len() - rest.len()].chars().count();
        while !rest.is_empty() {
            let text = self.spaces(rest);
            column += rest[..rest.len() - text.len()].chars().count();
            rest = self.token(text, number, column);
            column += text[..text.len() - rest.len()].chars().count();
        }
        self.out.push_str(ending);
    }

    /// If the line continues a block scalar, copies it to the output and returns true.
    fn is_of_block(&mut self, content: &str) -> bool {
        let Some(block) = &mut self.block else { return false };
        let text = content.trim_start_matches(is_space);
        let indentation = &content[..content.len() - text.len()];
        if !text.is_empty() && indentation.chars().count() <= block.parent {
            self.block = None;
            return false;
        }
        let is_odd = match text {
            "" => false,
            _ => {
                let is_odd = || indentation.chars().take(block.parent + 1).any(is_odd_space);
                *block.is_odd.get_or_insert_with(is_odd)
            }
        };
        if is_odd {
            self.spaces(indentation);
            self.out.push_str(text);
        } else {
            self.out.push_str(content);
        }
        true
    }

    /// Copies leading whitespace as ASCII spaces and returns the rest.
    fn spaces<'l>(&mut self, text: &'l str) -> &'l str {
        let rest = text.trim_start_matches(is_space);
        self.out.extend(text[..text.len() - rest.len()].chars().map(|c| if is_odd_space(c) { ' ' } else { c }));
        rest
    }

    /// Copies the next token to the output and returns the rest.
    fn token<'l>(&mut self, text: &'l str, line: u32, column: usize) -> &'l str {
        let Some(first) = text.chars().next() else { return "" };
        let after = &text[first.len_utf8()..];
        let is_indicator = after.is_empty() || after.starts_with(is_space);
        let length = match first {
            '#' => text.len(),
            '-' | '?' | ':' if is_indicator => {
                if first != ':' && self.flow == 0 {
                    self.parent = column;
                }
                1
            }
            '[' | '{' => {
                self.flow += 1;
                1
            }
            ']' | '}' | ',' if self.flow > 0 => {
                self.flow -= usize::from(first != ',');
                1
            }
            '|' | '>' if self.flow == 0 && is_block_header(after) => {
                self.block = Some(Block { parent: self.parent, is_odd: None });
                text.len()
            }
            '&' | '*' | '!' => text.find(|c| is_space(c) || (self.flow > 0 && ",]}".contains(c))).unwrap_or(text.len()),
            '"' | '\'' => {
                self.key_or_value(column);
                self.out.push(first);
                return self.quoted(after, first);
            }
            _ => {
                self.key_or_value(column);
                if let Some((inside, rest)) = self.turned(text) {
                    let col = u32::try_from(column).unwrap_or(u32::MAX).saturating_add(1);
                    self.turned.get_or_insert(Mark { file: 0, line, col });
                    match inside.contains(['"', '\\']) {
                        true => self.out.extend(["'", &inside.replace('\'', "''"), "'"]),
                        false => self.out.extend(["\"", inside, "\""]),
                    }
                    return rest;
                }
                self.plain_length(text)
            }
        };
        self.out.push_str(&text[..length]);
        &text[length..]
    }

    fn key_or_value(&mut self, column: usize) {
        if self.flow == 0 {
            self.parent = column;
        }
    }

    /// Writes the rest of a quoted text, whose end may be on a later line.
    fn quoted<'l>(&mut self, text: &'l str, quote: char) -> &'l str {
        let mut escaped = false;
        for (at, c) in text.char_indices() {
            match c {
                _ if escaped => escaped = false,
                '\\' if quote == '"' => escaped = true,
                c if c == quote => {
                    self.out.push_str(&text[..=at]);
                    return &text[at + 1..];
                }
                _ => {}
            }
        }
        self.quote = Some(quote);
        self.out.push_str(text);
        ""
    }

    /// If typographic quotes surround a whole key or value, returns the text inside and the text after them.
    fn turned<'l>(&self, text: &'l str) -> Option<(&'l str, &'l str)> {
        let first = text.chars().next()?;
        let quote = plain_quote(first)?;
        let inside = &text[first.len_utf8()..];
        inside.char_indices().take(QUOTE_MAX).filter(|(_, c)| plain_quote(*c) == Some(quote)).find_map(|(at, c)| {
            let rest = &inside[at + c.len_utf8()..];
            let next = rest.trim_start_matches(is_space);
            let ends = next.is_empty()
                || (next.starts_with('#') && next.len() < rest.len())
                || next.strip_prefix(':').is_some_and(|after| after.is_empty() || after.starts_with(is_space))
                || (self.flow > 0 && next.starts_with([',', ']', '}']));
            ends.then_some((&inside[..at], rest))
        })
    }

    /// The byte length of the unquoted scalar at the start of `text`, without trailing whitespace.
    fn plain_length(&self, text: &str) -> usize {
        let mut before = 'x';
        let end = text.char_indices().find(|(at, c)| {
            let after = &text[at + c.len_utf8()..];
            let ends = match c {
                ':' => after.is_empty() || after.starts_with(is_space),
                '#' => is_space(before),
                ',' | '[' | ']' | '{' | '}' => self.flow > 0,
                _ => false,
            };
            before = *c;
            ends
        });
        let plain = &text[..end.map_or(text.len(), |(at, _)| at)];
        let length = plain.trim_end_matches(is_space).len();
        // Always consume at least one character, so that the scan makes progress.
        if length > 0 { length } else { text.chars().next().map_or(0, char::len_utf8) }
    }
}

/// Whether the text after `|` or `>` is a block scalar header: chomping and indent indicators, and a comment.
fn is_block_header(after: &str) -> bool {
    let rest = after.trim_start_matches(|c: char| matches!(c, '+' | '-') || c.is_ascii_digit());
    let remark = rest.trim_start_matches(is_space);
    remark.is_empty() || (remark.starts_with('#') && remark.len() < rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, want: &str) {
        let meant = yaml(text).expect("one text");
        assert_eq!(meant.text, want, "{text}");
    }

    #[test]
    fn spaces_of_web_pages_are_spaces_where_yaml_has_them() {
        check("a:\u{a0}1\n\u{a0} b:\u{2009}2\u{a0}\n", "a: 1\n  b: 2 \n");
        check("-\u{a0}x\u{a0}# said\n- [a,\u{a0}b\u{a0}]\n", "- x # said\n- [a, b ]\n");
        // Inside of values they stay.
        let kept = "a: 10\u{a0}km\nb: \"\u{a0}\"\nc: |\n  \u{a0}x: “y”\n  z\nd: 'two\n  \u{a0}lines'\n";
        check(kept, kept);
        check(
            "c: |\n\u{a0}\u{a0}echo\u{a0}a\n\u{a0}\u{a0}\u{a0}\u{a0}b\nd:\u{a0}1\n",
            "c: |\n  echo\u{a0}a\n    b\nd: 1\n",
        );
        check("- k: >-\n    \u{a0}x\n  l:\u{a0}1\n", "- k: >-\n    \u{a0}x\n  l: 1\n");
    }

    #[test]
    fn quotes_that_an_editor_turned_are_quotes_around_a_value() {
        check("image: “nginx”\n", "image: \"nginx\"\n");
        check("“a b”: ‘c’ # said\n", "\"a b\": \"c\" # said\n");
        check("- [“sh”, “-c”, „echo \"it’s\"“]\n", "- [\"sh\", \"-c\", 'echo \"it’s\"']\n");
        for kept in ["a: it’s fine\n", "a: “Hello” world\n", "a: \"“x”\"\n", "a: '“x”'\n", "# “x”\n"]
        {
            check(kept, kept);
        }
        let meant = yaml("a: 1\nb: “x”\nc: “y”\n").expect("one text");
        let places: Vec<_> = meant.remarks.iter().map(|(at, _)| (at.line, at.col)).collect();
        assert_eq!(places, [(2, 4)], "said once");
    }

    #[test]
    fn fences_are_no_part_of_the_file() {
        for (text, want, remarks) in [
            ("```yaml\na: 1\n```\n", "\na: 1\n\n", 0),
            ("Here it is:\n\n```\na: 1\n```\nEnjoy!", "\n\n\na: 1\n\n\n", 1),
            ("```yml\r\na: 1\r\n", "\na: 1\r\n", 0),
            ("a: 1\n```", "a: 1\n\n", 0),
            ("a: |\n  ```\n  b\n  ```\n", "a: |\n  ```\n  b\n  ```\n", 0),
        ] {
            let meant = yaml(text).expect("one text");
            assert_eq!((meant.text.as_ref(), meant.remarks.len()), (want, remarks), "{text}");
        }
        let fault = yaml("```\na: 1\n```\nor\n```\na: 2\n```\n").expect_err("two texts");
        assert_eq!(fault.at.line, 1);
    }
}
