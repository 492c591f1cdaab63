//! Our AWS signature is the one that botocore computes for the request as it arrives.

use std::net::Ipv4Addr;

use proto::export::{self, AwsSigning, Signal};
use proto_otlp::{Client, Outcome};
use tests_blackbox::docker::netns::Netns;

use super::receiver::Receiver;

#[test]
fn botocore_signs_our_requests_the_same_way() {
    let net = Netns::empty();
    net.sh("ip link set lo up");
    for (port, token) in [(80, ""), (4318, "to+ken/==")] {
        let receiver =
            Receiver::start(&net, (Ipv4Addr::LOCALHOST, port), &format!("--aws eu-west-1 xray ID se/cret {token}"));
        let send = |path: &str, secret: &str| {
            let [region, service, access_key_id, secret_access_key, session_token] =
                ["eu-west-1", "xray", "ID", secret, token].map(str::to_owned);
            let settings = export::Receiver {
                url: format!("{}{path}", receiver.url),
                headers: [("X-Aws-Log-Group".to_owned(), " two  spaces ".to_owned())].into(),
                ca: String::new(),
                aws: Some(AwsSigning { region, service, access_key_id, secret_access_key, session_token }),
            };
            net.enter(|| {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                runtime.block_on(Client::new(&settings).unwrap().send(Signal::Traces, b"\x0a\x00"))
            })
        };
        for path in ["", "/a%20b/c:d~_", "/a//b/../c/."] {
            assert_eq!(send(path, "se/cret"), Outcome::Accepted { rejected: 0, reason: String::new() }, "{path}");
        }
        assert!(matches!(send("", "wrong"), Outcome::Retry { problem, .. } if problem.contains("403")));
    }
}
