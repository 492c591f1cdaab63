//! Finds the ranges among a service's published ports, so that each is shown as one.

use std::collections::BTreeMap;

use proto::v1::PublishedPort;

/// Fewer ports in a row are shown one by one.
const RUN_MIN: usize = 5;

/// The first port of each range on each node, with the number that follow it. Keeps the order.
pub fn runs(ports: &[PublishedPort]) -> Vec<(&PublishedPort, u32)> {
    let (mut runs, mut open) = (Vec::<Vec<usize>>::new(), BTreeMap::new());
    for (index, port) in ports.iter().enumerate() {
        let spec = port.port.clone().unwrap_or_default();
        let number = if port.bound == 0 { spec.published } else { port.bound };
        let kind = (&port.node, &port.problem, port.bound == 0, spec.protocol, spec.mode, spec.host_ip);
        let run = open.remove(&(kind.clone(), number, spec.target)).unwrap_or_else(|| {
            runs.push(Vec::new());
            runs.len() - 1
        });
        runs[run].push(index);
        open.insert((kind, number + 1, spec.target + 1), run);
    }
    let mut shown = Vec::new();
    for run in runs {
        match run.len() {
            ..RUN_MIN => shown.extend(run.into_iter().map(|index| (index, 0))),
            length => shown.push((run[0], length as u32 - 1)),
        }
    }
    shown.sort_unstable();
    shown.into_iter().map(|(index, more)| (&ports[index], more)).collect()
}

/// `80`, or `8000-8009`.
pub fn range_text(first: u32, more: u32) -> String {
    if more == 0 { first.to_string() } else { format!("{first}-{}", first + more) }
}

#[cfg(test)]
mod tests {
    use proto::v1::PortSpec;

    use super::*;

    #[test]
    fn a_range_is_one_entry_for_each_node_and_a_taken_port_splits_it() {
        let on = |node: &str, number: u32| {
            let is_taken = (node, number) == ("b", 20_002);
            PublishedPort {
                port: Some(PortSpec { published: number, target: number, ..PortSpec::default() }),
                node: node.to_owned(),
                bound: if is_taken { 0 } else { number },
                problem: if is_taken { "taken" } else { "" }.to_owned(),
            }
        };
        let ports = Vec::from_iter((20_000..21_000).flat_map(|number| [on("a", number), on("b", number)]));
        let text = |(port, more): (&PublishedPort, u32)| format!("{}:{}", port.node, range_text(port.bound, more));
        let shown = Vec::from_iter(runs(&ports).into_iter().map(text));
        assert_eq!(shown, ["a:20000-20999", "b:20000", "b:20001", "b:0", "b:20003-20999"]);
    }
}
