//! Stops a take-over that would disconnect a project from other containers on its Docker networks.
//!
//! Tasks do not join those networks: docs/decisions/0058-neighbours-of-a-take-over.md.

use proto::v1;

use crate::exit::Failure;

/// The notes to print if the take-over can go on. `found` is `None` if the cluster is too old to list neighbours.
pub fn check(found: Option<v1::Neighbours>, host: &str, may_leave: bool) -> Result<Vec<String>, Failure> {
    let Some(found) = found else {
        return Ok(vec![unchecked(host, "the cluster is too old; upgrade it with `ctl cluster upgrade`")]);
    };
    let more = (found.unlisted > 0).then(|| format!("{} more", found.unlisted));
    let lines = found.listed.iter().map(describe).chain(more);
    if may_leave || found.listed.is_empty() {
        return Ok(lines.map(|line| format!("the take-over disconnects {line}")).collect());
    }
    let message =
        format!("the take-over would disconnect the project from these containers on {host}; nothing was changed");
    Err(Failure::refused(message)
        .lines(lines)
        .hint(
            "Wherry's containers do not join Docker's networks. Take the other projects over next, or first connect \
             both sides through published ports: see \"Shared networks\" in the guide \"Moving from Docker Compose\"",
        )
        .hint("to go on, add --leave-neighbours"))
}

/// The note for neighbours that could not be listed.
pub fn unchecked(host: &str, why: &str) -> String {
    format!(
        "the take-over disconnects the project from any other containers on its Docker networks on {host}. They \
         could not be listed: {why}"
    )
}

fn describe(neighbour: &v1::Neighbour) -> String {
    let shared = match &neighbour.networks[..] {
        [] => "a network namespace".to_owned(),
        [one] => format!("the network {one}"),
        several => format!("the networks {}", several.join(", ")),
    };
    let state = if neighbour.running { "" } else { " (stopped)" };
    format!("{}{state}, which shares {shared} with {}", neighbour.name, neighbour.services.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_cluster_goes_on_with_a_note() {
        assert!(check(None, "pi", false).unwrap()[0].contains("could not be listed: the cluster is too old"));
        assert!(check(Some(Default::default()), "pi", false).unwrap().is_empty());
    }

    #[test]
    fn neighbours_beyond_the_list_are_counted() {
        let one = v1::Neighbour { name: "tap".into(), services: vec!["vpn".into()], ..Default::default() };
        let refused = check(Some(v1::Neighbours { listed: vec![one], unlisted: 7 }), "pi", false).unwrap_err();
        assert_eq!(refused.detail, ["tap (stopped), which shares a network namespace with vpn", "7 more"]);
    }
}
