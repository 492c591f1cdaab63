//! What a build reads: which files it may use, and digests by which a later build with the same inputs is recognised.
//!
//! As for BuildKit's cache, the times of files and the content of secrets do not count. Base images count by name.

use proto_model::build::{BuildContext, BuildSpec};
use proto_model::digest::hex;
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};

use super::files::{FileSelection, Tree};
use super::heredocs::{instructions, words};
use super::ignore::Ignore;
use super::{image_of, recipe};

const PART_BYTES: usize = 64 << 10;

/// A digest of the Dockerfile, the options and `more`. `None` if the build asks for something new each time.
pub fn recipe_digest(spec: &BuildSpec, more: &[&str]) -> Option<String> {
    let recipe = recipe(spec).ok()??;
    let is_url = |context: &BuildContext| matches!(context, BuildContext::Remote(_)) && image_of(context).is_none();
    if spec.pull
        || spec.no_cache
        || !spec.no_cache_filter.is_empty()
        || may_add_url(&recipe.text)
        || spec.contexts.values().chain([&spec.context]).any(is_url)
    {
        return None;
    }
    // A renamed service keeps its image.
    let all = (BuildSpec { tags: Vec::new(), ..spec.clone() }, recipe.text, recipe.ignore, more);
    Some(format!("sha256:{}", hex(&Sha256::digest(serde_json::to_vec(&all).ok()?))))
}

fn may_add_url(dockerfile: &str) -> bool {
    let lines = Vec::from_iter(dockerfile.trim_start_matches('\u{feff}').split('\n'));
    instructions(&lines).iter().any(|(line, _)| {
        let is_add = words(line).first().is_some_and(|word| word.eq_ignore_ascii_case("ADD"));
        is_add && ["://", "git@", "$"].iter().any(|sign| line.contains(sign))
    })
}

/// A digest of the build context's files at `paths`, or of all without any, and of the other contexts.
pub fn files_digest(spec: &BuildSpec, paths: &[String]) -> Option<String> {
    let mut digest = Sha256::new();
    for (index, (root, ignore)) in directories(spec).into_iter().enumerate() {
        let paths = if index == 0 { paths.to_vec() } else { Vec::new() };
        let tree = Tree { root: Some(root), ..Tree::default() };
        let walked = tree.walk(&FileSelection { ignore, paths }, &mut |stat| {
            digest.update(format!("{:?}", (index, &stat.path, stat.mode, stat.size, &stat.linkname)));
            tree.read(&stat.path, PART_BYTES, &mut |part| {
                digest.update(part);
                Ok(())
            })
        });
        walked.ok()?;
    }
    Some(format!("sha256:{}", hex(&digest.finalize())))
}

/// The build's local contexts, each with what its `.dockerignore` leaves out. Only newer versions of BuildKit read that
/// file in an additional context, so nothing is left out there.
pub fn directories(spec: &BuildSpec) -> Vec<(PathBuf, Ignore)> {
    let ignore = |root: &Path| {
        let own = recipe(spec).ok().flatten().and_then(|recipe| recipe.ignore);
        let bytes = own.or_else(|| std::fs::read(root.join(".dockerignore")).ok()).unwrap_or_default();
        Ignore::parse(&String::from_utf8_lossy(&bytes)).unwrap_or_default()
    };
    let local =
        |context: &BuildContext| if let BuildContext::Directory(root) = context { Some(root.clone()) } else { None };
    let main = local(&spec.context).map(|root| (root.clone(), ignore(&root)));
    main.into_iter().chain(spec.contexts.values().filter_map(local).map(|root| (root, Ignore::default()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto_model::artifact::{BuildInputs, INPUT_PATHS_MAX_BYTES};
    use proto_model::build::Dockerfile;

    #[test]
    fn the_recorded_paths_are_limited() {
        let fits = |bytes: usize| BuildInputs::paths_fit(&["a".repeat(bytes - 3), "b".to_owned()]);
        assert!(fits(INPUT_PATHS_MAX_BYTES) && !fits(INPUT_PATHS_MAX_BYTES + 1));
    }

    #[test]
    fn only_what_the_build_reads_changes_its_digests() {
        let dir = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| std::fs::write(dir.path().join(path), text).unwrap();
        std::fs::create_dir(dir.path().join("app")).unwrap();
        write(".dockerignore", "app/*.md");
        let spec = |text: &str| BuildSpec {
            context: BuildContext::Directory(dir.path().to_owned()),
            dockerfile: Dockerfile::Inline(text.to_owned()),
            ..BuildSpec::default()
        };
        let changes = |path: &str, text: &str| {
            let digest = || files_digest(&spec("FROM a"), &["app".to_owned()]).unwrap();
            let before = digest();
            write(path, text);
            digest() != before
        };
        let edits = [("app/main", "1"), ("app/main", "1"), ("app/main", "2"), ("README", "1"), ("app/notes.md", "1")];
        assert_eq!(edits.map(|(path, text)| changes(path, text)), [true, false, true, false, false]);

        let plain = recipe_digest(&spec("FROM a"), &[]).unwrap();
        assert_eq!(recipe_digest(&BuildSpec { tags: vec!["b".to_owned()], ..spec("FROM a") }, &[]).unwrap(), plain);
        assert_ne!(recipe_digest(&BuildSpec { target: Some("b".to_owned()), ..spec("FROM a") }, &[]).unwrap(), plain);
        assert_eq!(recipe_digest(&BuildSpec { pull: true, ..spec("FROM a") }, &[]), None);
        assert_eq!(recipe_digest(&spec("FROM a\nadd https://example.com/b /"), &[]), None);
    }
}
