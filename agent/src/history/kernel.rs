//! Reads usage from /proc and from cgroups v1 and v2, which costs far less than Docker's stats call. All calls block.

use proto::v1::UsageSample;
use std::path::{Path, PathBuf};

/// /proc/stat counts in hundredths of a second.
const TICK_US: u64 = 10_000;
const SECTOR_BYTES: u64 = 512;

/// `None` if `pid` is no longer in that container. Traffic counts only with `own_network`.
pub fn of_container(root: &Path, pid: i64, container: &str, own_network: bool) -> Option<UsageSample> {
    let groups = read(root.join(format!("proc/{pid}/cgroup")));
    let file = |controller: &str, name: &str| {
        group(&groups, controller, container)
            .map(|group| read(root.join("sys/fs/cgroup").join(group).join(name)))
            .unwrap_or_default()
    };
    let mut sample = match file("cpuacct", "cpuacct.usage").trim().parse::<u64>() {
        Ok(cpu_ns) => {
            let (memory, io) = (file("memory", "memory.stat"), file("blkio", "blkio.throttle.io_service_bytes"));
            UsageSample {
                cpu_us: cpu_ns / 1_000,
                memory_bytes: file("memory", "memory.usage_in_bytes").trim().parse().unwrap_or(0),
                inactive_file_bytes: sum(&memory, "total_inactive_file"),
                cache_bytes: sum(&memory, "total_cache"),
                read_bytes: sum(&io, "Read"),
                written_bytes: sum(&io, "Write"),
                ..UsageSample::default()
            }
        }
        Err(_) => {
            let (memory, io) = (file("", "memory.stat"), file("", "io.stat"));
            UsageSample {
                cpu_us: sum(&Some(file("", "cpu.stat")).filter(|text| !text.is_empty())?, "usage_usec"),
                memory_bytes: file("", "memory.current").trim().parse().unwrap_or(0),
                inactive_file_bytes: sum(&memory, "inactive_file"),
                cache_bytes: sum(&memory, "file"),
                read_bytes: sum(&io, "rbytes"),
                written_bytes: sum(&io, "wbytes"),
                ..UsageSample::default()
            }
        }
    };
    sample.memory_bytes = sample.memory_bytes.saturating_sub(sample.inactive_file_bytes);
    let devices = read(root.join(format!("proc/{pid}/net/dev")));
    (sample.received_bytes, sample.sent_bytes) = traffic(&devices, |name| own_network && name != "lo");
    Some(sample)
}

/// Counts the traffic of hardware and of the default route's device: bridges and tunnels would count it again.
pub fn of_node(root: &Path) -> Option<UsageSample> {
    let ticks = numbers(read(root.join("proc/stat")).lines().next()?);
    let [user, nice, system, _idle, _waiting, irq, soft_irq] = *ticks.first_chunk()?;
    let (memory, routes) = (read(root.join("proc/meminfo")), read(root.join("proc/net/route")));
    let is_uplink = |name: &str| {
        routes.contains(&format!("\n{name}\t00000000\t")) || root.join(format!("sys/class/net/{name}/device")).exists()
    };
    let (received_bytes, sent_bytes) = traffic(&read(root.join("proc/net/dev")), is_uplink);
    let disks = std::fs::read_dir(root.join("sys/block")).into_iter().flatten().flatten().map(|entry| entry.path());
    let disks: Vec<_> =
        disks.filter(|disk| disk.join("device").exists()).map(|disk| numbers(&read(disk.join("stat")))).collect();
    let disk_bytes = |column: usize| disks.iter().filter_map(|disk| disk.get(column)).sum::<u64>() * SECTOR_BYTES;
    let total = sum(&memory, "MemTotal:") * 1024;
    Some(UsageSample {
        cpu_us: (user + nice + system + irq + soft_irq) * TICK_US,
        memory_bytes: total.saturating_sub(sum(&memory, "MemAvailable:") * 1024),
        memory_limit_bytes: total,
        received_bytes,
        sent_bytes,
        read_bytes: disk_bytes(2),
        written_bytes: disk_bytes(6),
        ..UsageSample::default()
    })
}

pub fn started_unix_ns(pid: i64) -> Option<u64> {
    // The 22nd field; the second is the command in parentheses.
    let ticks: u64 = read(format!("/proc/{pid}/stat").into()).rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
    Some(sum(&read("/proc/stat".into()), "btime") * 1_000_000_000 + ticks * TICK_US * 1_000)
}

/// The container's own cgroup, also if its first process has moved into one below. `controller` is empty for v2.
pub fn group(groups: &str, controller: &str, container: &str) -> Option<PathBuf> {
    let mut lines = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
    let (_, path) = lines.find(|(controllers, _)| controllers.split(',').any(|name| name == controller))?;
    let own = Path::new(path).ancestors().filter(|path| path.to_string_lossy().contains(container)).last()?;
    Some(Path::new(controller).join(own))
}

fn traffic(devices: &str, counts: impl Fn(&str) -> bool) -> (u64, u64) {
    let rows = devices.lines().filter_map(|line| line.split_once(':')).filter(|(name, _)| counts(name.trim()));
    let rows = rows.filter_map(|(_, row)| numbers(row).first_chunk::<9>().copied());
    rows.fold((0, 0), |(received, sent), row| (received + row[0], sent + row[8]))
}

/// Adds up the numbers that follow the word `key`.
pub fn sum(text: &str, key: &str) -> u64 {
    let words = || text.split([' ', '\n', '=']).filter(|word| !word.is_empty());
    words().zip(words().skip(1)).filter(|(word, _)| *word == key).filter_map(|(_, n)| n.parse::<u64>().ok()).sum()
}

fn numbers(line: &str) -> Vec<u64> {
    line.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

fn read(path: PathBuf) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cgroup_v2_is_read_at_the_containers_own_group() {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("proc/7/cgroup", "0::/system.slice/docker-abc.scope/init.scope\n"),
            ("proc/7/net/dev", "    lo: 9 0 0 0 0 0 0 0 9\n  eth0: 11 1 0 0 0 0 0 0 12 1\n"),
            ("GROUP/cpu.stat", "usage_usec 500\nuser_usec 300\n"),
            ("GROUP/memory.current", "1000\n"),
            ("GROUP/memory.stat", "anon 600\nfile 400\nfile_mapped 1\ninactive_file 300\n"),
            ("GROUP/io.stat", "8:0 rbytes=1 wbytes=2 rios=9\n8:16 rbytes=10 wbytes=20 rios=9\n"),
        ] {
            let path = root.path().join(path.replace("GROUP", "sys/fs/cgroup/system.slice/docker-abc.scope"));
            std::fs::create_dir_all(path.parent().unwrap()).and_then(|()| std::fs::write(path, text)).unwrap();
        }
        let s = of_container(root.path(), 7, "abc", true).unwrap();
        assert_eq!([s.cpu_us, s.memory_bytes, s.cache_bytes], [500, 700, 400]);
        assert_eq!([s.received_bytes, s.sent_bytes, s.read_bytes, s.written_bytes], [11, 12, 11, 22]);
        assert_eq!(of_container(root.path(), 7, "another", true), None);
    }
}
