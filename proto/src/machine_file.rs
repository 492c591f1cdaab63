//! Reads which machine this is, and the file in which a data directory records the machine that has used it.

use serde::{Deserialize, Serialize};
use std::path::Path;

use crate::machine::Machine;

pub const MACHINE_FILE: &str = "machine.json";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineFile {
    pub machine: Machine,
    /// Why the cluster has refused that machine as a clone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

impl MachineFile {
    /// `None` in a new directory and in one of version 0.4.0, and if the file is damaged.
    pub fn read(dir: &Path) -> Option<MachineFile> {
        serde_json::from_slice(&std::fs::read(dir.join(MACHINE_FILE)).ok()?).ok()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Whether `machine` may act on the directory without asking a server first.
    pub fn admits(&self, machine: &Machine) -> bool {
        self.refusal.is_none() && self.machine.is_same(machine)
    }
}

/// Whether the directory comes from another machine, or the cluster has refused this one.
pub fn is_in_doubt(dir: &Path) -> bool {
    MachineFile::read(dir).is_some_and(|file| !file.admits(&this_machine()))
}

#[cfg(not(target_os = "linux"))]
pub fn this_machine() -> Machine {
    Machine::default()
}

#[cfg(target_os = "linux")]
pub fn this_machine() -> Machine {
    use crate::digest::sha256_u64;

    let read = |path: &str| std::fs::read_to_string(path).ok();
    let hash = |text: Option<String>| text.map_or(0, |text| sha256_u64(text.trim().as_bytes()));
    // System containers on one kernel share its boot id.
    let namespace = std::fs::read_link("/proc/thread-self/ns/net").unwrap_or_default();
    let boot = read("/proc/sys/kernel/random/boot_id").map(|id| format!("{id}{}", namespace.display()));
    let interfaces = mac_addresses().into_iter().take(crate::machine::INTERFACES_MAX);
    Machine {
        boot: hash(boot),
        board: hash(read("/sys/class/dmi/id/product_uuid").map(|uuid| uuid.to_lowercase())),
        interfaces: interfaces.map(|mac| hash(Some(mac))).collect(),
    }
}

/// Those of real devices, since systemd derives the others from `/etc/machine-id`. A system container has no device.
#[cfg(target_os = "linux")]
fn mac_addresses() -> std::collections::BTreeSet<String> {
    /// The value of `addr_assign_type` for an address that is drawn anew at each boot.
    const RANDOM: &str = "1";

    let all = nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(|one| {
        let mac = one.address?.as_link_addr()?.addr().filter(|mac| *mac != [0; 6])?;
        Some((one.interface_name, mac.map(|byte| format!("{byte:02x}")).join(":")))
    });
    let all = all.filter(|(name, _)| !crate::host_routes::is_for_containers(name) && !name.starts_with("veth"));
    let path = |name: &str, file: &str| Path::new("/sys/class/net").join(name).join(file);
    let says = |name: &str, file, value: &str| {
        std::fs::read_to_string(path(name, file)).is_ok_and(|text| text.trim() == value)
    };
    // `/sys` may show the interfaces of another network namespace.
    let (devices, others): (Vec<_>, Vec<_>) =
        all.partition(|(name, mac)| path(name, "device").exists() && says(name, "address", mac));
    if devices.is_empty() {
        return others.into_iter().map(|(_, mac)| mac).collect();
    }
    devices.into_iter().filter(|(name, _)| !says(name, "addr_assign_type", RANDOM)).map(|(_, mac)| mac).collect()
}
