//! Writes and reads the words of a unit's `ExecStart=`, and the variables of its environment file. Pure.

/// One word that systemd passes on unchanged.
pub fn quote(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_=./:,@+".contains(c)) {
        return word.to_owned();
    }
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '%' | '$' => format!("{c}{c}"),
        _ if c.is_ascii_control() => format!("\\x{:02x}", u32::from(c)),
        _ => c.to_string(),
    };
    format!("\"{}\"", word.chars().map(escape).collect::<String>())
}

/// Each word of a command line, as it is written and as the program gets it.
pub fn split(line: &str) -> Vec<(&str, String)> {
    let (mut words, mut rest) = (Vec::new(), line.trim_start());
    while !rest.is_empty() {
        let (mut value, mut open, mut chars) = (String::new(), None, rest.char_indices().peekable());
        while let Some((_, c)) = chars.next_if(|(_, c)| open.is_some() || !c.is_ascii_whitespace()) {
            match c {
                '"' | '\'' if open.is_none_or(|quote| quote == c) => open = open.xor(Some(c)),
                '%' | '$' => value.push(chars.next_if(|(_, next)| *next == c).map_or(c, |(_, same)| same)),
                '\\' => value.extend(match chars.next().map(|(_, escaped)| escaped) {
                    Some('x') => {
                        let digits: String = chars.by_ref().take(2).map(|(_, digit)| digit).collect();
                        u8::from_str_radix(&digits, 16).ok().map(char::from)
                    }
                    Some('n') => Some('\n'),
                    Some('t') => Some('\t'),
                    Some('s') => Some(' '),
                    other => other,
                }),
                _ => value.push(c),
            }
        }
        let (written, after) = rest.split_at(chars.peek().map_or(rest.len(), |(at, _)| *at));
        words.push((written, value));
        rest = after.trim_start();
    }
    words
}

/// The value of a variable in an environment file, unless it is empty. The last line wins.
pub fn variable(file: &str, name: &str) -> Option<String> {
    let value = file.lines().rev().find_map(|line| assigned(line, name))?.trim();
    let unquoted = shlex::split(value).filter(|words| words.len() == 1).and_then(|mut words| words.pop());
    Some(unquoted.unwrap_or_else(|| value.to_owned())).filter(|value| !value.is_empty())
}

/// The file with these variables set or removed. All other lines stay.
pub fn with_variables(file: &str, variables: &[(&str, Option<String>)]) -> String {
    let others = file.lines().filter(|line| variables.iter().all(|(name, _)| assigned(line, name).is_none()));
    let ours = variables.iter().filter_map(|(name, value)| {
        let value = value.as_ref()?;
        let is_plain = quote(value) == *value;
        // systemd reads a shell's quotes here, but runs no `printf`.
        let quoted = shlex::try_quote(value).ok().filter(|_| !is_plain);
        Some(format!("{name}={}", quoted.as_deref().unwrap_or(value)))
    });
    others.map(str::to_owned).chain(ours).map(|line| line + "\n").collect()
}

fn assigned<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.trim_start().strip_prefix(name)?.trim_start().strip_prefix('=')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text() {
        let words = ["a=b", "a=b c", "", ";", "a=\"'\\", "a=%h $HOME ${X} %%", "a=1\nExecStartPost=/bin/false", "ü=é"];
        let line = words.map(quote).join(" ");
        assert_eq!(Vec::from_iter(split(&line).into_iter().map(|(_, value)| value)), words);
        assert!(!line.contains('\n') && line.contains(r#""a=%%h $$HOME $${X} %%%%""#), "{line}");
    }

    #[test]
    fn the_users_own_variables_stay() {
        let file = with_variables("# mine\nA=1\nAB=2\nB=3\n", &[("A", Some("x y".to_owned())), ("B", None)]);
        assert_eq!(file, "# mine\nAB=2\nA='x y'\n");
        assert_eq!((variable(&file, "A").as_deref(), variable(&file, "B")), (Some("x y"), None));
    }
}
