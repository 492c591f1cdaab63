//! Searches the guides and the reference of this version, which the program embeds.

use std::io::Read;
use std::sync::OnceLock;

const SECTIONS_SHOWN: usize = 3;
const TITLES_SHOWN: usize = 10;
/// Of a longer section, only the lines that have a word of the query are shown.
const SECTION_WHOLE_BYTES: usize = 4_000;
const WORDS_MAX: usize = 16;
/// How many occurrences in the text a word in a heading is worth.
const HEADING_WEIGHT: usize = 8;

static ARCHIVE: OnceLock<&'static [u8]> = OnceLock::new();

/// Takes the pages, compressed with gzip. Each has a NUL, its path and a newline in front.
pub fn register(archive: &'static [u8]) {
    ARCHIVE.get_or_init(|| archive);
}

#[derive(Debug)]
struct Section<'a> {
    /// `PAGE: HEADING`
    title: String,
    lines: Vec<&'a str>,
}

/// The best sections for some words, or the one section whose title is the query.
pub fn search(query: &str) -> std::io::Result<String> {
    let mut pages = String::new();
    flate2::read::GzDecoder::new(ARCHIVE.get().copied().unwrap_or_default()).read_to_string(&mut pages)?;
    Ok(search_in(&pages, query))
}

fn search_in(pages: &str, query: &str) -> String {
    let sections = Vec::from_iter(pages.split('\0').flat_map(sections));
    if let Some(named) = sections.iter().find(|section| section.title == query) {
        return named.text(&[]);
    }
    let query = query.to_lowercase();
    let words = query.split(|c: char| !c.is_alphanumeric() && c != '_' && c != '-').filter(|word| word.len() > 1);
    let words = Vec::from_iter(words.take(WORDS_MAX));
    let ranked = ranked(&sections, &words);
    if ranked.is_empty() {
        return "No section has any of these words.".to_owned();
    }
    let mut parts = Vec::from_iter(ranked.iter().take(SECTIONS_SHOWN).map(|section| section.text(&words)));
    let titles = Vec::from_iter(ranked.iter().skip(SECTIONS_SHOWN).take(TITLES_SHOWN).map(|it| it.title.as_str()));
    if !titles.is_empty() {
        parts.push(format!("More sections; pass a title as the query to read it:\n{}", titles.join("\n")));
    }
    parts.join("\n\n")
}

fn sections(page: &str) -> Vec<Section<'_>> {
    let (mut lines, mut all, mut is_code) = (page.lines(), Vec::<Section<'_>>::new(), false);
    let path = lines.next().unwrap_or_default();
    for line in lines {
        is_code ^= line.starts_with("```");
        if !is_code && line.starts_with('#') {
            all.push(Section { title: format!("{path}: {}", line.trim_start_matches(['#', ' '])), lines: Vec::new() });
        } else if let Some(section) = all.last_mut() {
            section.lines.push(line);
        }
    }
    all
}

/// By BM25: a rare word counts more, and so does a word in a short section.
#[expect(clippy::cast_precision_loss, reason = "the manual has a megabyte")]
fn ranked<'s, 'a>(sections: &'s [Section<'a>], words: &[&str]) -> Vec<&'s Section<'a>> {
    let texts = Vec::from_iter(sections.iter().map(|it| (it.title.to_lowercase(), it.lines.join("\n").to_lowercase())));
    let mean_length = texts.iter().map(|(_, text)| text.len()).sum::<usize>() as f64 / texts.len() as f64;
    let mut scored = Vec::from_iter(sections.iter().map(|section| (0.0, section)));
    for word in words {
        let count = |(title, text): &(String, String)| {
            (title.matches(word).count() * HEADING_WEIGHT + text.matches(word).count()) as f64
        };
        let counts = Vec::from_iter(texts.iter().map(count));
        let rarity = (texts.len() as f64 / (counts.iter().filter(|count| **count > 0.0).count() as f64 + 0.5)).ln_1p();
        for (((score, _), count), (_, text)) in scored.iter_mut().zip(counts).zip(&texts) {
            *score += rarity * count / (count + 0.6 + 0.6 * text.len() as f64 / mean_length);
        }
    }
    scored.retain(|(score, _)| *score > 0.0);
    scored.sort_by(|one, other| other.0.total_cmp(&one.0));
    scored.into_iter().map(|(_, section)| section).collect()
}

impl Section<'_> {
    fn text(&self, words: &[&str]) -> String {
        let whole = self.lines.join("\n");
        if words.is_empty() || whole.len() <= SECTION_WHOLE_BYTES {
            return format!("## {}\n{}", self.title, whole.trim_end());
        }
        let found = self.lines.iter().filter(|line| words.iter().any(|word| line.to_lowercase().contains(word)));
        let found = proto::chain::shorten(&Vec::from_iter(found.copied()).join("\n"), SECTION_WHOLE_BYTES);
        format!("## {}\n(An excerpt. For the whole section, pass its title as the query.)\n{found}", self.title)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rare_word_in_a_heading_wins_and_a_title_names_one_section() {
        let long = "filler\n".repeat(SECTION_WHOLE_BYTES);
        let pages = format!(
            "\0a.md\n# Volumes\nthe backup\n```\n# a comment\n```\n\0b.md\n# Backup\nthe S3\n# Long\n{long}the end"
        );
        let found = search_in(&pages, "The backup?");
        assert!(
            found.starts_with("## b.md: Backup\nthe S3\n\n## a.md: Volumes\nthe backup\n```\n# a comment"),
            "{found}"
        );
        assert!(found.ends_with("\nthe end") && !found.contains("filler"), "{found}");
        assert!(search_in(&pages, "b.md: Long").contains(&long));
        assert_eq!(search_in(&pages, "kubernetes"), "No section has any of these words.");
    }
}
