//! Says why a server's address keeps the cluster from working, and what to run.

use proto::finding::{Level, SERVER_ADDRESS_CHECK};
use proto::{command, v1};
use std::net::IpAddr;

/// Whether this host has that address.
pub fn is_own(ip: IpAddr) -> bool {
    !std::net::UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable)
}

pub(super) fn address_gone(name: &str, listen: IpAddr, is_alone: bool) -> v1::ServerProblem {
    let message = format!(
        "the server on {name} listens on {listen}, which is no longer an address of that host, so no other host \
         reaches it"
    );
    let then =
        if is_alone { ". Then run `wherry cluster join NEW` with the new address on each other host" } else { "" };
    problem(message, format!("run `sudo wherry doctor --local` on {name}, and then the command that it prints{then}"))
}

pub(super) fn waiting(own: &str, missing: &[String]) -> v1::ServerProblem {
    let missing = missing.join(", ");
    let message = format!(
        "one or more servers have new addresses, so a leader is elected only when all have found each other, and \
         there is no answer from {missing}"
    );
    let remedy = format!(
        "start {missing}. If such a host has a new address too, then on {missing}, run `{}` with that host's own \
         address as IP, and with --dir if it was set up with one. Only if such a host is permanently lost, run `wherry \
         server recover` on one of the remaining servers",
        command!("wherry cluster join {} --listen IP --keep-flags", own)
    );
    problem(message, remedy)
}

fn problem(message: String, remedy: String) -> v1::ServerProblem {
    v1::ServerProblem { check: SERVER_ADDRESS_CHECK.to_owned(), level: Level::Error.to_string(), message, remedy }
}
