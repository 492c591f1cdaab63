//! Host paths in a Compose file that is read on Windows, for nodes that run Linux.
//!
//! A relative path is this machine's, and is uploaded. One that begins with `/` is the node's. Any other exists on no
//! node, and is refused. Works on text alone, so it is tested on every system.

pub const HINT: &str =
    "use a relative path to upload local files, or a path that begins with `/` for files on the node";

/// Whether a path begins with a drive or a backslash.
pub fn is_absolute(path: &str) -> bool {
    matches!(path.as_bytes(), [b'\\', ..] | [b'a'..=b'z' | b'A'..=b'Z', b':', ..])
}

/// Splits `[SOURCE:]TARGET[:OPTIONS]`. With `has_drives`, the colon of a source's drive does not separate.
pub fn split_mount(text: &str, has_drives: bool) -> Vec<&str> {
    let mut parts: Vec<&str> = text.split(':').collect();
    // `c:/data:ro` is a volume with a short name.
    if let [drive, path, target, ..] = parts[..]
        && has_drives
        && drive.len() == 1
        && is_absolute(text)
        && path.starts_with(['/', '\\'])
        && target.starts_with('/')
    {
        parts.splice(..2, [&text[..2 + path.len()]]);
    }
    parts
}

/// A node's absolute path without `.`, `..` and repeated slashes. `std::path` would give it a drive.
pub fn of_node(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    format!("/{}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drive_belongs_to_the_source() {
        assert_eq!(split_mount(r"C:\shop/data:/data:ro", true), [r"C:\shop/data", "/data", "ro"]);
        assert_eq!(split_mount("c:/shop:/data", true), ["c:/shop", "/data"]);
        assert_eq!(split_mount("c:/data:ro", true), ["c", "/data", "ro"]);
        assert_eq!(split_mount(r".\data:/data", true), [r".\data", "/data"]);
        assert_eq!(split_mount("c:/shop:/data", false), ["c", "/shop", "/data"]);
    }

    #[test]
    fn paths_of_windows_are_told_from_those_of_nodes() {
        assert!([r"C:\a", "c:/a", "C:a", r"\\server\share", r"\a"].into_iter().all(is_absolute));
        assert!(!["/a", r".\a", "data", ""].into_iter().any(is_absolute));
    }

    #[test]
    fn a_path_of_a_node_is_the_same_as_from_linux() {
        for path in ["/", "/srv//a/./b/../c/", "/..", r"/a\b"] {
            assert_eq!(of_node(path), crate::absolute("/x".as_ref(), path.as_ref()).to_string_lossy());
        }
    }
}
