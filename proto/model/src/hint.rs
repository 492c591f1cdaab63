//! Builds the commands that messages tell people to run, so that a user's text is never more than one argument.
//!
//! [`command!`](crate::command) is the only way to put a value into a printed command; `tests/tests/conventions`
//! checks that. The result means the same in sh, bash, zsh and fish. It is one line, without control characters and
//! without backticks, because messages put commands between those.

use std::fmt::{self, Display};

/// A [`CommandLine`] from a literal template, in which each `{}` is a value that is quoted if it needs to be.
///
/// `command!("ctl volume use {} --node {}", title, host)`. A value is anything that implements `Display`. One that is
/// itself a `CommandLine` keeps its words, which is how optional flags and [lists](crate::hint::list) are passed.
/// Placeholders such as `NODE` belong in the template. An option before a `{}` is taken to own that value.
#[macro_export]
macro_rules! command {
    ($template:literal $(, $value:expr)* $(,)?) => {{
        #[allow(unused_imports, reason = "a `CommandLine` has the method itself")]
        use $crate::hint::Argument as _;
        const { assert!($crate::hint::holes($template) == <[&str]>::len(&[$(stringify!($value)),*])) };
        $crate::hint::CommandLine::fill($template, &[$($value.to_words()),*])
    }};
}

/// A command, or some words of one. `Display` gives the text for a shell.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommandLine(Vec<Word>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Word {
    quoted: String,
    /// It begins with a value that begins with `-`. Quotes do not keep a program from taking that for an option.
    is_dashed_value: bool,
}

/// What [`command!`](crate::command) accepts as a value.
pub trait Argument: Display {
    fn to_words(&self) -> CommandLine {
        let text = self.to_string();
        CommandLine(vec![Word { quoted: quote(&text), is_dashed_value: text.starts_with('-') && text != "-" }])
    }
}

impl<T: Display + ?Sized> Argument for T {}

/// One argument for each value.
pub fn list(values: impl IntoIterator<Item: Display>) -> CommandLine {
    values.into_iter().map(|value| value.to_words()).collect()
}

/// The number of `{}` in a template. Any other brace fails the build: `{name}` would be printed as it stands.
#[doc(hidden)]
pub const fn holes(template: &str) -> usize {
    let (mut rest, mut count) = (template.as_bytes(), 0);
    loop {
        match rest {
            [] => return count,
            [b'{', b'}', after @ ..] => (rest, count) = (after, count + 1),
            [b'{' | b'}', ..] => panic!("the template of a command takes only empty braces"),
            [_, after @ ..] => rest = after,
        }
    }
}

impl CommandLine {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes precedence over [`Argument::to_words`], so that a part of a command is not quoted again.
    #[doc(hidden)]
    pub fn to_words(&self) -> CommandLine {
        self.clone()
    }

    #[doc(hidden)]
    pub fn fill(template: &'static str, values: &[CommandLine]) -> CommandLine {
        let mut values = values.iter();
        let mut line = CommandLine::default();
        for word in template.split_whitespace() {
            let mut words = CommandLine::default();
            for (index, text) in word.split("{}").enumerate() {
                if let Some(value) = (index > 0).then(|| values.next()).flatten() {
                    words.attach(&value.0);
                }
                if !text.is_empty() {
                    words.attach(&[Word { quoted: text.to_owned(), is_dashed_value: false }]);
                }
            }
            line.0.extend(words.0);
        }
        line
    }

    /// Adds words, the first of them to the end of the last word.
    fn attach(&mut self, words: &[Word]) {
        match (self.0.last_mut(), words) {
            (Some(last), [first, rest @ ..]) => {
                last.quoted.push_str(&first.quoted);
                self.0.extend_from_slice(rest);
            }
            _ => self.0.extend_from_slice(words),
        }
    }
}

impl Word {
    fn is_option(&self) -> bool {
        !self.is_dashed_value && self.quoted.starts_with('-')
    }

    fn takes_value(&self) -> bool {
        self.is_option() && self.quoted != "--" && !self.quoted.contains('=')
    }
}

/// A value that begins with `-` is joined to its option. If it has none, it moves behind a final `--`, with the
/// operands that follow it.
impl Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut words, mut operands) = (Vec::<String>::new(), Vec::new());
        let mut option: Option<&Word> = None;
        for word in &self.0 {
            let is_later_operand = !operands.is_empty() && option.is_none() && !word.is_option();
            match words.last_mut() {
                Some(last) if word.is_dashed_value && option.is_some() => {
                    let sign = if last.starts_with("--") { "=" } else { "" };
                    *last = format!("{last}{sign}{}", word.quoted);
                }
                _ if word.is_dashed_value || is_later_operand => operands.push(word.quoted.clone()),
                _ => words.push(word.quoted.clone()),
            }
            option = word.takes_value().then_some(word);
        }
        if !operands.is_empty() && !words.iter().any(|word| word == "--") {
            words.push("--".to_owned());
        }
        words.extend(operands);
        f.write_str(&words.join(" "))
    }
}

impl FromIterator<CommandLine> for CommandLine {
    fn from_iter<I: IntoIterator<Item = CommandLine>>(parts: I) -> CommandLine {
        CommandLine(parts.into_iter().flat_map(|part| part.0).collect())
    }
}

impl From<CommandLine> for String {
    fn from(line: CommandLine) -> String {
        line.to_string()
    }
}

/// Text as one word of a shell.
pub fn quote(text: &str) -> String {
    // zsh expands a leading `=`, and fish a leading `%`.
    if !text.is_empty() && !text.starts_with(['=', '%']) && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if fits_single_quotes(text) { format!("'{text}'") } else { through_printf(text) }
}

fn is_plain(c: char) -> bool {
    c.is_alphanumeric() || "_-./:@=,+%".contains(c)
}

fn fits_single_quotes(text: &str) -> bool {
    // With `'\''` inside, a message that is shortened in the middle could leave the rest outside the quotes.
    let is_visible = |c: char| c.is_alphanumeric() || c == ' ' || c.is_ascii_graphic() && !"`'".contains(c);
    // fish reads `\\` and `\'` as escapes even here, and web pages show several spaces as one.
    text.chars().all(is_visible) && !text.contains(r"\\") && !text.ends_with('\\') && !text.contains("  ")
}

/// The shells have no escapes in common, but they all have `printf`.
fn through_printf(text: &str) -> String {
    let body = text.trim_end_matches('\n');
    let mut escaped = String::new();
    // No argument can hold a NUL. A shell would drop it, and so name something else.
    for byte in body.replace('\0', "\u{fffd}").bytes() {
        match byte.is_ascii_alphanumeric() || b"_./:".contains(&byte) {
            true => escaped.push(char::from(byte)),
            false => escaped.push_str(&format!("\\{byte:03o}")),
        }
    }
    // `$(...)` drops final newlines. A shell without `$'...'` refuses this, or passes a name that nothing has.
    let newlines = "$'\\n'".repeat(text.len() - body.len());
    format!("\"$(printf '{escaped}')\"{newlines}")
}

#[cfg(test)]
mod tests {
    use super::{CommandLine, list, quote};

    #[test]
    fn ordinary_names_are_not_quoted() {
        for name in ["shop/web.1", "shop/db:/var/lib/x", "key=value", "root@host", "a,b", "10.0.0.1:7443", "größe"] {
            assert_eq!(quote(name), name);
        }
    }

    #[test]
    fn other_text_is_one_word_on_one_line() {
        assert_eq!(quote(""), "''");
        assert_eq!(quote("/data;touch X;echo"), "'/data;touch X;echo'");
        assert_eq!(quote("=ls"), "'=ls'");
        assert_eq!(quote(r"C:\dir"), r"'C:\dir'");
        assert_eq!(quote(r"it's\"), r#""$(printf 'it\047s\134')""#);
        assert_eq!(quote("a`b\n\x1b"), r#""$(printf 'a\140b\012\033')""#);
        assert_eq!(quote("a\n"), r#""$(printf 'a')"$'\n'"#);
    }

    #[test]
    fn parts_keep_their_words() {
        let (ctl, none) = (command!("ctl --context {}", "a b"), CommandLine::default());
        let line = command!("{} stop {} {} {}/{}=N", &ctl, none, list(["x", "y z"]), "p", 1);
        assert_eq!(line.to_string(), "ctl --context 'a b' stop x 'y z' p/1=N");
    }

    #[test]
    fn a_value_is_never_an_option() {
        assert_eq!(command!("ctl volume use a --node {}", "-x").to_string(), "ctl volume use a --node=-x");
        assert_eq!(command!("ctl apply -f {} -f {}", "-x", "-").to_string(), "ctl apply -f-x -f -");
        assert_eq!(command!("ctl node remove {}", "--force").to_string(), "ctl node remove -- --force");
        assert_eq!(command!("ctl secret create {} FILE -p a", "-x").to_string(), "ctl secret create -p a -- -x FILE");
        assert_eq!(command!("ctl why a/{}", "-x").to_string(), "ctl why a/-x");
    }
}
