//! Pebble, Let's Encrypt's test authority, on a cluster's switch. Its DNS leads every name to the second host.
//!
//! Debian's Pebble gives no renewal hints, so OpenSSL serves a copy of its directory that has them.

use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::{amount, until};

pub const DIRECTORY: &str = "https://10.88.0.254:14001/directory";
pub const CURL: &str = "curl -sS -m 30 --noproxy '*'";
/// Answers 429, and asks for a pause of five hours.
pub const BUSY_DIRECTORY: &str = "https://10.88.0.254:14001/busy";
/// Of the external account `shop`. Pebble checks a binding that is given, and demands none.
pub const EAB_KEY: &str = "c2VjcmV0LW9mLXRoZS10ZXN0cy1leHRlcm5hbC1hY2NvdW50";

pub struct Pebble {
    pub dir: String,
    /// What its certificates lead to; also in `dir` as `root.pem`.
    pub root: String,
    processes: Vec<Child>,
}

impl Pebble {
    pub fn start(cluster: &Cluster) -> Pebble {
        Pebble::with_resolver(cluster, "127.0.0.1:8053")
    }

    /// It looks names up at this address instead.
    pub fn with_resolver(cluster: &Cluster, resolver: &str) -> Pebble {
        let dir = format!("{}/pebble", cluster.hosts[0].engine.beside().display());
        std::fs::create_dir_all(format!("{dir}/hints")).expect("writable");
        let mut pebble = Pebble { dir, root: String::new(), processes: Vec::new() };
        let own =
            rcgen::generate_simple_self_signed(["10.88.0.254", "own.test"].map(String::from)).expect("a certificate");
        let config = json!({"pebble": {
            "listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "tls.pem", "privateKey": "key.pem",
            "externalAccountMACKeys": {"shop": EAB_KEY},
            "httpPort": 80, "tlsPort": 443, "certificateValidityPeriod": amount("WHERRY_CERTIFICATE_SECONDS", 86_400),
        }});
        pebble.write("tls.pem", &own.cert.pem());
        pebble.write("key.pem", &own.signing_key.serialize_pem());
        pebble.write("config", &config.to_string());
        for line in [
            "pebble-challtestsrv -defaultIPv4 10.88.0.2 -defaultIPv6= -http01= -https01= -tlsalpn01=",
            &format!(
                "env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=1 PEBBLE_AUTHZREUSE=0 pebble -config config -dnsserver {resolver}"
            ),
            "openssl s_server -quiet -HTTP -accept 14001 -cert tls.pem -key key.pem",
        ] {
            let script = format!("cd {}; exec {line} >>log 2>&1", pebble.dir);
            pebble.processes.push(
                cluster
                    .switch
                    .enter(|| Command::new("sh").args(["-c", &script]).stdin(Stdio::null()).spawn())
                    .expect("sh"),
            );
        }
        let get = |path: &str| {
            until("Pebble answers (package pebble)", || {
                Some(cluster.switch.sh(&format!("{CURL} -k https://10.88.0.254:{path} || true")))
                    .filter(|t| !t.is_empty())
            })
        };
        let mut directory: Value = serde_json::from_str(&get("14000/dir")).expect("JSON");
        directory["renewalInfo"] = DIRECTORY.replace("directory", "hints").into();
        pebble.publish("directory", &directory);
        pebble.write("busy", "HTTP/1.0 429 Too Many Requests\r\nRetry-After: 18000\r\nContent-Length: 0\r\n\r\n");
        pebble.root = get("15000/roots/0");
        pebble.write("root.pem", &pebble.root);
        pebble
    }

    pub fn write(&self, file: &str, text: &str) {
        std::fs::write(format!("{}/{file}", self.dir), text).expect("writable");
    }

    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(format!("{}/{file}", self.dir)).unwrap_or_default()
    }

    fn publish(&self, path: &str, body: &Value) {
        self.write(
            path,
            &format!(
                "HTTP/1.0 200 OK\r\nRetry-After: 21600\r\nContent-Length: {}\r\n\r\n{body}",
                body.to_string().len()
            ),
        );
    }

    /// Asks for the renewal of the certificate that the first host presents.
    pub fn hint_at_renewal(&self, cluster: &Cluster, name: &str) {
        let id = cluster.switch.sh(&format!(
            "pem=$(openssl s_client -connect 10.88.0.1:443 -servername {name} </dev/null)
             field() {{ echo \"$pem\" | openssl x509 -noout \"$@\" | tr -d ' :' | grep -oE '[0-9A-F]{{8,}}'; }}
             encode() {{ basenc -d --base16 | basenc --base64url | tr -d =; }}
             printf %s.%s $(field -ext authorityKeyIdentifier | encode) $(field -serial | sed 's/^[89A-F]/00&/' | encode)"
        ));
        self.publish(
            &format!("hints/{id}"),
            &json!({"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}}),
        );
    }
}

impl Drop for Pebble {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}
