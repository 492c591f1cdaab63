//! What tells a machine from a clone of its disk. See `docs/decisions/0070-one-machine-for-each-node.md`.
//!
//! Nothing on the disk counts, because a clone has that too: `/etc/machine-id`, the host name and Docker's engine id.

use serde::{Deserialize, Serialize};

use crate::command;
use crate::hint::CommandLine;

/// The most network interfaces that a `Machine` lists.
pub const INTERFACES_MAX: usize = 8;

/// Hashes of what a machine says about itself. Zero or an empty list means that it could not be read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Machine {
    /// The kernel's boot id and the network namespace. It changes with each reboot.
    pub boot: u64,
    /// The UUID of the mainboard or the virtual machine.
    pub board: u64,
    /// The MAC addresses.
    pub interfaces: Vec<u64>,
}

impl Machine {
    /// Whether nothing shows that they are two machines. One interface in common is enough, so cards can be added.
    pub fn has_hardware_of(&self, other: &Machine) -> bool {
        let same_board = self.board == other.board || self.board == 0 || other.board == 0;
        let is_unknown = self.interfaces.is_empty() || other.interfaces.is_empty();
        same_board && (is_unknown || self.interfaces.iter().any(|mac| other.interfaces.contains(mac)))
    }

    /// Whether this is the other one after a reboot, or after a change of its hardware while it ran.
    pub fn is_same(&self, other: &Machine) -> bool {
        self.has_hardware_of(other) || (self.boot != 0 && self.boot == other.boot)
    }
}

/// What an agent says about its machine when it asks to act as a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MachineClaim {
    pub machine: Machine,
    /// A server has refused this machine before, because another one was acting as the node.
    pub was_refused: bool,
}

/// What to do about a refused clone of `node`. `flags` are those that the clone's host commands need.
pub fn clone_remedy(node: &str, flags: &CommandLine) -> String {
    format!(
        "to make the clone a new node, run `{}` on it, which keeps its volumes, and join it with a new token. If it is \
         to replace the original instead, power the original off, run `{}`, and join the clone with a new token",
        command!("sudo wherry cluster leave --force {}", flags),
        command!("ctl node revoke {}", node)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reboot_or_another_card_is_the_same_machine_and_a_clone_is_not() {
        let machine = |boot, board, interfaces: &[u64]| Machine { boot, board, interfaces: interfaces.to_vec() };
        let original = machine(1, 7, &[10, 11]);
        for (what, other, is_same) in [
            ("rebooted", machine(2, 7, &[10, 11]), true),
            ("one card replaced", machine(2, 7, &[11, 12]), true),
            ("all cards replaced while it ran", machine(1, 7, &[12]), true),
            ("nothing readable", machine(2, 0, &[]), true),
            ("a clone on the same board", machine(2, 7, &[12]), false),
            ("a clone with the same MAC address", machine(2, 8, &[10]), false),
        ] {
            assert_eq!((other.is_same(&original), original.is_same(&other)), (is_same, is_same), "{what}");
        }
        assert!(!machine(0, 7, &[1]).is_same(&machine(0, 8, &[2])), "two unknown boots are not one");
    }
}
