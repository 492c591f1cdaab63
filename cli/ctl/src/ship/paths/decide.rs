//! Decides what one relative path becomes on a cluster. Pure.
//!
//! What holds data is never decided anew: the cluster's memory, a running release and an existing volume all come before
//! what this machine has, which may be any checkout.

use proto::spec::{Directory, DirectoryMode};

use super::found::Kind;

#[derive(Debug, Clone, Default)]
pub struct Situation<'a> {
    /// From `--directory PATH=MODE`.
    pub answer: Option<DirectoryMode>,
    pub remembered: Option<&'a Directory>,
    /// The host path that the present release mounts in its place.
    pub deployed: Option<&'a str>,
    /// What its volume says about it, if that exists.
    pub volume: Option<&'a Directory>,
    /// The mode of the volume or host path that it lies in.
    pub inside: Option<DirectoryMode>,
    /// That is a volume which this apply creates.
    pub is_inside_new: bool,
    /// The host path that it had on this node is gone, or the user leaves it.
    pub has_moved: bool,
    /// ctl runs on a node.
    pub is_on_node: bool,
    pub is_written: bool,
    /// Compose has run the project here, and it may go on mounting host paths.
    pub keeps_files: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// As it was decided before.
    Keep(Directory),
    /// Decided now, and remembered.
    Becomes(DirectoryMode),
    /// It has no content, so it becomes an empty volume.
    StartsEmpty,
    /// Uploaded with every release, and mounted read-only.
    ReadOnly,
    /// A part of the volume or host path above it.
    Inside,
    /// It has content and may be written: configuration, first data, or a developer's own database.
    Ask,
}

pub fn decide(kind: Kind, situation: &Situation<'_>) -> Decision {
    let Situation {
        answer,
        remembered,
        deployed,
        volume,
        inside,
        is_inside_new,
        has_moved,
        is_on_node,
        is_written,
        keeps_files,
    } = *situation;
    let is_file = matches!(kind, Kind::File | Kind::DataFile);
    let has_content = is_file || kind == Kind::Directory;
    let as_it_is = |volume| Decision::Keep(remembered.filter(|known| known.mode.is_volume()).unwrap_or(volume).clone());
    let on_host =
        |path: &str| Decision::Keep(Directory { path: path.to_owned(), ..Directory::of(DirectoryMode::Host) });
    // Data in a volume of its own stays when the directory above it gets another mode.
    let inside = inside.filter(|_| !(is_inside_new && is_written && !matches!(kind, Kind::File | Kind::MissingFile)));
    match (answer, remembered, deployed, volume) {
        // A pipeline repeats its flags with every apply.
        (Some(mode), .., Some(volume)) if mode.is_volume() => as_it_is(volume),
        (None | Some(DirectoryMode::Host), ..) if is_on_node && has_moved && has_content => {
            Decision::Becomes(DirectoryMode::Host)
        }
        (Some(mode), Some(known), ..) if mode == known.mode && mode != DirectoryMode::Fill => {
            Decision::Keep(known.clone())
        }
        (Some(DirectoryMode::Host), _, Some(path), _) => on_host(path),
        (Some(mode), ..) => Decision::Becomes(mode),
        (None, Some(known), None, None) if known.mode == DirectoryMode::Fill && has_content => {
            Decision::Becomes(DirectoryMode::Fill)
        }
        (None, Some(known), ..) => Decision::Keep(known.clone()),
        (None, None, Some(path), _) => on_host(path),
        (.., Some(volume)) => as_it_is(volume),
        // An empty volume would not have the file.
        _ if inside.is_some_and(|mode| mode != DirectoryMode::Empty || !is_file) => Decision::Inside,
        _ => match kind {
            Kind::Special if is_on_node => Decision::Becomes(DirectoryMode::Host),
            Kind::File if keeps_files && is_written => Decision::Becomes(DirectoryMode::Host),
            Kind::File | Kind::MissingFile | Kind::Special => Decision::ReadOnly,
            _ if !is_written => Decision::ReadOnly,
            Kind::EmptyDirectory | Kind::Directory | Kind::DataFile if is_on_node => {
                Decision::Becomes(DirectoryMode::Host)
            }
            Kind::Missing | Kind::EmptyDirectory => Decision::StartsEmpty,
            Kind::Directory | Kind::DataFile => Decision::Ask,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Ask, Becomes, Inside, Keep, ReadOnly, StartsEmpty};
    use super::DirectoryMode::{Empty, Fill, Host, Send};
    use super::*;

    const WRITTEN: Situation<'_> = Situation {
        answer: None,
        remembered: None,
        deployed: None,
        volume: None,
        is_inside_new: false,
        has_moved: false,
        inside: None,
        is_on_node: false,
        is_written: true,
        keeps_files: false,
    };

    #[test]
    fn a_new_path_is_decided_by_what_it_is() {
        let (read, on_node) = (Situation::default(), Situation { is_on_node: true, ..WRITTEN });
        for (kind, situation, expected) in [
            (Kind::File, &WRITTEN, ReadOnly),
            (Kind::File, &on_node, ReadOnly),
            (Kind::File, &Situation { keeps_files: true, ..on_node }, Becomes(Host)),
            (Kind::File, &Situation { keeps_files: true, is_written: false, ..on_node }, ReadOnly),
            (Kind::Directory, &read, ReadOnly),
            (Kind::Missing, &WRITTEN, StartsEmpty),
            (Kind::EmptyDirectory, &WRITTEN, StartsEmpty),
            (Kind::Directory, &WRITTEN, Ask),
            (Kind::DataFile, &WRITTEN, Ask),
            (Kind::Directory, &on_node, Becomes(Host)),
            (Kind::Missing, &on_node, StartsEmpty),
            (Kind::Directory, &Situation { inside: Some(Fill), ..WRITTEN }, Inside),
            (Kind::Directory, &Situation { inside: Some(Fill), is_inside_new: true, ..WRITTEN }, Ask),
            (Kind::Directory, &Situation { inside: Some(Fill), is_inside_new: true, ..read }, Inside),
            (Kind::File, &Situation { inside: Some(Empty), ..WRITTEN }, ReadOnly),
            (Kind::Directory, &Situation { answer: Some(Send), ..WRITTEN }, Becomes(Send)),
        ] {
            assert_eq!(decide(kind, situation), expected, "{kind:?} {situation:?}");
        }
    }

    #[test]
    fn no_checkout_moves_a_service_away_from_its_data() {
        let volume = Directory { fingerprint: "first".to_owned(), ..Directory::of(Fill) };
        let bare = Directory::of(Empty);
        let host = Directory { path: "/srv/shop/data".to_owned(), ..Directory::of(Host) };
        for kind in [Kind::Missing, Kind::EmptyDirectory, Kind::Directory, Kind::File] {
            for (is_on_node, is_written) in [(false, false), (false, true), (true, true)] {
                let plain = Situation { is_on_node, is_written, inside: Some(Empty), ..WRITTEN };
                let filled = Situation { remembered: Some(&volume), volume: Some(&bare), ..plain };
                assert_eq!(decide(kind, &filled), Keep(volume.clone()));
                assert_eq!(decide(kind, &Situation { answer: Some(Fill), ..filled }), Keep(volume.clone()));
                assert_eq!(decide(kind, &Situation { volume: Some(&bare), ..plain }), Keep(Directory::of(Empty)));
                assert_eq!(decide(kind, &Situation { deployed: Some(&host.path), ..plain }), Keep(host.clone()));
            }
        }
    }
}
