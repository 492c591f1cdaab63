//! The `/etc/resolv.conf` that containers see.
//!
//! Pure text; whoever creates containers writes it to a file and mounts it read-only.

use std::net::IpAddr;

use proto::id::ProjectName;
use proto::spec::Naming;

use super::SERVICE_DOMAIN;

/// The file for containers of `project` on the node whose resolver is at `gateway`.
///
/// `ndots:1` is the usual default, but is set explicitly in case an image expects another. `web`, `web.PROJECT` and
/// `1.web` then resolve with every libc:
/// - glibc, musl and Go append the search domains to a name without a dot (`web`). The project's domain is first, so
///   one query is enough.
/// - A name with a dot (`web.PROJECT`, `1.web`, any external name) is tried verbatim first by glibc and Go, and *only*
///   verbatim by musl and busybox. Our server answers these short forms directly. A larger `ndots` would cost each
///   external name two useless queries (four with AAAA), and `example.com` could match a project called `com`.
///
/// The host's search domains are omitted: they would leak mistyped service names to outside servers and make answers
/// depend on the host. The manifest's search domains follow ours, and its `ndots` replaces ours. Our
/// server is the only nameserver, whatever the manifest says: some resolvers query all in parallel and take the first
/// reply, which could come from a server that does not know the service.
pub fn resolv_conf(gateway: IpAddr, project: &ProjectName, naming: &Naming) -> String {
    let ours = [format!("{project}.{SERVICE_DOMAIN}"), SERVICE_DOMAIN.to_owned()];
    let search: Vec<&str> = ours.iter().chain(&naming.search).map(String::as_str).collect();
    // Each option only once: of two, glibc takes the last and musl the first.
    let mut options = vec!["ndots:1"];
    for option in naming.options.iter().flat_map(|text| text.split_whitespace()) {
        options.retain(|earlier| earlier.split(':').next() != option.split(':').next());
        options.push(option);
    }
    format!("nameserver {gateway}\nsearch {}\noptions {}\n", search.join(" "), options.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_names_the_node_and_the_project_first() {
        let (gateway, project) = (IpAddr::from([10, 210, 3, 1]), "shop".parse().expect("a name"));
        let text = resolv_conf(gateway, &project, &Naming::default());
        let expected = "nameserver 10.210.3.1\nsearch shop.svc.cluster.local svc.cluster.local\noptions ndots:1\n";
        assert_eq!(text, expected);
        let naming = Naming {
            servers: vec![IpAddr::from([192, 0, 2, 1])],
            search: vec!["example.com".to_owned()],
            options: vec!["timeout:3".to_owned(), "ndots:2".to_owned()],
            ..Naming::default()
        };
        let expected = "nameserver 10.210.3.1\nsearch shop.svc.cluster.local svc.cluster.local example.com\n\
                        options timeout:3 ndots:2\n";
        assert_eq!(resolv_conf(gateway, &project, &naming), expected, "ours first, and no other server");
    }
}
