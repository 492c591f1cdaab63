//! Finds the Git commit that a project's directory is at, and what it has committed. Never fails: what cannot be found out stays unknown.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use proto::release_source::{ReleaseSource, is_commit};

use crate::confinement;

type Environment = BTreeMap<String, String>;

/// CI systems check out a detached HEAD. These are their variables for the commit, and for its branch or tag.
const CI_VARIABLES: [(&str, &str); 8] = [
    ("GITHUB_SHA", "GITHUB_HEAD_REF"),
    ("GITHUB_SHA", "GITHUB_REF_NAME"),
    ("CI_COMMIT_SHA", "CI_COMMIT_REF_NAME"),
    ("CI_COMMIT_SHA", "CI_COMMIT_BRANCH"),
    ("GIT_COMMIT", "GIT_BRANCH"),
    ("BITBUCKET_COMMIT", "BITBUCKET_BRANCH"),
    ("BUILDKITE_COMMIT", "BUILDKITE_BRANCH"),
    ("CIRCLE_SHA1", "CIRCLE_BRANCH"),
];

/// `None` if there is neither a commit nor a message.
pub fn source(dir: &Path, env: &Environment, message: &str) -> Option<ReleaseSource> {
    let found = root(dir, env).and_then(|root| from_git(root, env).or_else(|| from_files(root)));
    let source =
        found.filter(|found| is_commit(&found.commit)).map(|found| with_branch(found, env)).unwrap_or_default();
    Some(ReleaseSource { message: message.to_owned(), ..source }.bounded()).filter(|source| !source.is_empty())
}

fn with_branch(mut source: ReleaseSource, env: &Environment) -> ReleaseSource {
    if source.branch.is_empty() {
        let ours = CI_VARIABLES.iter().filter(|(commit, _)| env.get(*commit) == Some(&source.commit));
        source.branch =
            ours.filter_map(|(_, branch)| env.get(*branch)).find(|name| !name.is_empty()).cloned().unwrap_or_default();
    }
    source
}

/// What a Compose file can interpolate of its commit.
pub fn variables_of(source: &ReleaseSource) -> Environment {
    [("WHERRY_COMMIT", &source.commit), ("WHERRY_BRANCH", &source.branch)]
        .map(|(name, it)| (name.to_owned(), it.clone()))
        .into()
}

/// The same for a clone. Nearly every command needs this, so Git runs only if its files do not tell.
pub fn variables(dir: &Path, env: &Environment) -> Environment {
    let Some(root) = root(dir, env) else { return Environment::new() };
    let found = from_files(root).or_else(|| from_git(root, env)).filter(|found| is_commit(&found.commit));
    let Some(mut found) = found.map(|found| with_branch(found, env)) else { return Environment::new() };
    if found.branch.is_empty() {
        let tag = output_of_git(root, env, &["describe", "--tags", "--exact-match"]).unwrap_or_default();
        String::from_utf8_lossy(&tag).trim().clone_into(&mut found.branch);
    }
    variables_of(&found)
}

fn root<'a>(dir: &'a Path, env: &Environment) -> Option<&'a Path> {
    let ceilings = env.get("GIT_CEILING_DIRECTORIES").into_iter().flat_map(std::env::split_paths);
    let ceilings = Vec::from_iter(ceilings.filter_map(|path| path.canonicalize().ok()));
    let is_ceiling = |path: &Path| path != dir && path.canonicalize().is_ok_and(|path| ceilings.contains(&path));
    dir.ancestors().take_while(|path| !is_ceiling(path)).find(|path| path.join(".git").exists())
}

/// The content that a file has in the commit; `None` if it is not committed. A link counts as its target.
pub fn committed(path: &Path) -> Option<Vec<u8>> {
    let (path, env) = (path.canonicalize().ok()?, Environment::new());
    let root = root(path.parent()?, &env)?;
    let name = path.strip_prefix(root).ok()?.to_str()?.replace('\\', "/");
    if output_of_git(root, &env, &["rev-parse", "--git-dir"]).is_some() {
        return output_of_git(root, &env, &["cat-file", "--filters", &format!("HEAD:{name}")]);
    }
    // Without Git, the index must do. An entry has the length of its path, the path, and a zero.
    let entry = [&u16::try_from(name.len()).ok()?.to_be_bytes(), name.as_bytes(), &[0]].concat();
    let index = std::fs::read(Some(git_dir(root).join("index")).filter(|index| may_read(root, index))?).ok()?;
    index.windows(entry.len()).any(|part| part == entry).then(|| std::fs::read(&path).ok())?
}

fn output_of_git(root: &Path, env: &Environment, words: &[&str]) -> Option<Vec<u8>> {
    // A repository's configuration can make Git run commands, and an assistant may have written it.
    if confinement::is_on() {
        return None;
    }
    let mut command = Command::new("git");
    // Under sudo, a refreshed index would belong to root.
    command.args(words).current_dir(root).envs(env).env("GIT_OPTIONAL_LOCKS", "0").stdin(Stdio::null());
    // In a Git hook, these name the hook's repository.
    command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    command.output().ok().filter(|output| output.status.success()).map(|output| output.stdout)
}

/// A repository that an assistant may have written must not lead to the files of another.
fn may_read(repository: &Path, file: &Path) -> bool {
    confinement::allows(file) || !confinement::allows(repository)
}

fn read_of(repository: &Path, file: &Path) -> Option<String> {
    may_read(repository, file).then(|| std::fs::read_to_string(file).ok())?
}

/// In a linked working tree, `.git` is a file that names it.
fn git_dir(root: &Path) -> PathBuf {
    let link = read_of(root, &root.join(".git")).unwrap_or_default();
    root.join(link.trim().strip_prefix("gitdir: ").unwrap_or(".git"))
}

fn from_git(root: &Path, env: &Environment) -> Option<ReleaseSource> {
    let git = |words: &[&str]| Some(String::from_utf8_lossy(&output_of_git(root, env, words)?).trim().to_owned());
    Some(ReleaseSource {
        commit: git(&["rev-parse", "--verify", "HEAD"])?,
        branch: git(&["symbolic-ref", "--short", "HEAD"]).unwrap_or_default(),
        subject: git(&["log", "-1", "--no-show-signature", "--format=%s"]).unwrap_or_default(),
        dirty: git(&["status", "--porcelain", "--untracked-files=normal"]).map(|changes| !changes.is_empty()),
        message: String::new(),
    })
}

/// For a machine without Git, and for another user's checkout, in which Git runs nothing. Both are common in CI.
fn from_files(root: &Path) -> Option<ReleaseSource> {
    let read = |dir: &Path, name: &str| Some(read_of(root, &dir.join(name))?.trim().to_owned());
    let own = git_dir(root);
    let (head, common) = (read(&own, "HEAD")?, own.join(read(&own, "commondir").unwrap_or_default()));
    let Some(branch) = head.strip_prefix("ref: refs/heads/") else {
        return Some(ReleaseSource { commit: head, ..ReleaseSource::default() });
    };
    let name = format!("refs/heads/{branch}");
    let commit = read(&common, &name).or_else(|| {
        let packed = read(&common, "packed-refs")?;
        packed.lines().find_map(|line| line.strip_suffix(&format!(" {name}"))).map(str::to_owned)
    })?;
    Some(ReleaseSource { commit, branch: branch.to_owned(), ..ReleaseSource::default() })
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_found_on_a_laptop_in_ci_and_without_git() {
        let dir = tempfile::tempdir().unwrap();
        let sh = |script: &str| {
            let mut shell = Command::new("sh");
            shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
            assert!(shell.args(["-ec", script]).current_dir(&dir).status().unwrap().success());
        };
        let found = |below: &str, env: &[(&str, &str)]| {
            let env = env.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
            source(&dir.path().join(below), &env, "")
        };
        sh("git init -qb main; mkdir app");
        assert_eq!(found("app", &[]), None);
        assert_eq!(source(dir.path(), &Environment::new(), "first try").unwrap().to_string(), "first try");

        sh("git -c user.name=Ada -c user.email=ada@example.com commit -q --allow-empty -m 'Fix the cart' -m Because");
        let commit = found("app", &[]).unwrap().commit;
        let words =
            |below: &str, env: &[(&str, &str)]| found(below, env).unwrap().to_string().replace(&commit[..7], "C");
        assert_eq!(words("app", &[("GIT_DIR", ".")]), "C on main, \"Fix the cart\"");
        assert_eq!(found("app", &[("GIT_CEILING_DIRECTORIES", dir.path().to_str().unwrap())]), None);
        let without_git = [("PATH", "/nonexistent")];
        assert_eq!(words("app", &without_git), "C on main, not checked for changes");

        sh("git checkout -q --detach; git tag v1");
        assert_eq!(variables(dir.path(), &Environment::new())["WHERRY_BRANCH"], "v1");
        assert_eq!(words("app", &[("GITHUB_SHA", "another"), ("GITHUB_REF_NAME", "v2")]), "C, \"Fix the cart\"");
        let ci = [("GITHUB_SHA", commit.as_str()), ("GITHUB_HEAD_REF", ""), ("GITHUB_REF_NAME", "v2")];
        assert_eq!(words("app", &ci), "C on v2, \"Fix the cart\"");
        assert_eq!(words("app", &without_git), "C, not checked for changes");

        sh("touch app/new; git worktree add -q second main; git pack-refs --all");
        assert_eq!(words("app", &[]), "C with uncommitted changes, \"Fix the cart\"");
        assert_eq!(words("second", &without_git), "C on main, not checked for changes");

        sh(
            "echo A=1 >app/.env; git add app/.env; git -c user.name=Ada -c user.email=ada@example.com commit -qm Settings",
        );
        sh("echo A=2 >app/.env; echo A=3 >own; ln -s own .env; git add .env");
        let of = |path: &str| committed(&dir.path().join(path)).map(|bytes| String::from_utf8(bytes).unwrap());
        assert_eq!([of("app/.env").as_deref(), of(".env").as_deref()], [Some("A=1\n"), None]);
        // Git no longer takes it for a repository.
        sh("rm .git/HEAD");
        assert_eq!([of("app/.env").as_deref(), of("app/new").as_deref()], [Some("A=2\n"), None]);
    }
}
