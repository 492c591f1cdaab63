//! The commands of a script about volumes, inventories and the format of State.

use orchestrator::engine::command::Command;
use proto::inventory::{Found, Inventory};
use proto::spec::VolumeSpec;

use super::{Done, World, pairs, parse};

/// The options of a line `volume KEY` in a manifest.
pub(super) fn volume(options: &[&str]) -> Result<VolumeSpec, String> {
    let mut volume = VolumeSpec::default();
    for (option, value) in pairs(options)? {
        match option {
            "name" => volume.docker_name = Some(value.to_owned()),
            "external" => volume.external = parse(value)?,
            other => return Err(format!("no option `{other}`")),
        }
    }
    Ok(volume)
}

impl World {
    /// Raises the format. A lower one begins the world anew, as a cluster of an earlier release.
    pub(super) fn format(&mut self, version: u32) -> Done {
        if version < self.state.version() {
            return self.anew(version);
        }
        self.tell_of(Command::RaiseVersion { to: version })
    }

    /// Goes on with another, empty cluster.
    pub(super) fn anew(&mut self, version: u32) -> Done {
        *self = World { transcript: std::mem::take(&mut self.transcript), ..World::new(version) };
        Ok(())
    }

    /// What a node has looked for: `NAME` it has, `NAME-` it lacks.
    pub(super) fn inventory(&mut self, node: &str, names: &[&str]) -> Done {
        let found = Found { labelled: true, ..Found::default() };
        let inventory = Inventory {
            asked: names.iter().map(|name| name.trim_end_matches('-').to_owned()).collect(),
            found: names.iter().filter(|name| !name.ends_with('-')).map(|n| ((*n).to_owned(), found.clone())).collect(),
            ..Inventory::default()
        };
        self.command(Command::ReportInventory { node: self.id(node)?, inventory: Box::new(inventory) });
        Ok(())
    }

    /// The cluster's records.
    pub(super) fn volumes(&mut self) -> Done {
        let state = self.state.clone();
        for volume in state.volumes() {
            let marks = [
                (volume.external, " external"),
                (volume.abandoned, " abandoned"),
                (volume.removing, " removing"),
                (state.is_missing(volume), " missing"),
            ];
            let marks = String::from_iter(marks.iter().filter(|(holds, _)| *holds).map(|(_, word)| *word));
            let node = state.node_name(volume.key.node);
            self.say(format!("{} is {} on {node}{marks}", volume.key.title(), volume.docker_name));
        }
        Ok(())
    }
}
