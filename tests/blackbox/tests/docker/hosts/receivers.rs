//! The receivers of alerts, on a cluster's switch: Debian's Alertmanager, an SMTP server, and a webhook.

use serde_json::Value;
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::daemon::Daemon;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::wire::get;

pub struct Receivers {
    _daemons: [Daemon; 2],
    dir: tempfile::TempDir,
}

impl Receivers {
    /// The hosts' programs must be started afterwards, to trust the SMTP server.
    pub fn beside(cluster: &mut Cluster) -> Receivers {
        let dir = tempfile::tempdir().expect("a directory");
        let (path, switch) = (dir.path(), &cluster.switch);
        switch.sh(&format!(
            "ip link set lo up; cd {}; key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1'
             openssl req -x509 $key -keyout ca.key -out ca.pem -subj /CN=ca 2>/dev/null
             openssl req -x509 $key -keyout mail.key -out mail.pem -subj /CN=mail -CA ca.pem -CAkey ca.key \\
               -addext subjectAltName=IP:{SWITCH} -addext basicConstraints=CA:false 2>/dev/null",
            path.display()
        ));
        std::fs::write(path.join("receivers.py"), include_str!("receivers.py")).expect("writable");
        std::fs::write(path.join("am.yml"), "route: {receiver: none}\nreceivers: [{name: none}]\n").expect("writable");
        let alertmanager = "prometheus-alertmanager --config.file=am.yml --storage.path=am --cluster.listen-address=";
        let _daemons = [
            Daemon::start(switch, path, "receivers.log", &format!("/usr/bin/python3 receivers.py {SWITCH}")),
            Daemon::start(switch, path, "am.log", alertmanager),
        ];
        eventually("the receivers listen", || {
            switch.enter(|| {
                [(8080, "/up"), (9093, "/-/ready")].iter().all(|(port, path)| get((SWITCH, *port), path).is_ok())
            })
        });
        let roots = path.join("ca.pem").display().to_string();
        cluster.hosts.iter_mut().for_each(|host| host.variables.push(("SSL_CERT_FILE", roots.clone())));
        Receivers { _daemons, dir }
    }

    /// What the webhook got at this path, or the SMTP server as `mail`.
    pub fn got(&self, name: &str) -> Vec<Value> {
        let text = std::fs::read_to_string(self.dir.path().join(format!("{name}.jsonl"))).unwrap_or_default();
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    /// `STATUS SUMMARY` of each alert at this path of the webhook.
    pub fn told(&self, name: &str) -> Vec<String> {
        let line = |alert: &Value| format!("{} {}", alert["status"], alert["annotations"]["summary"]).replace('"', "");
        self.got(name).iter().map(line).collect()
    }
}

/// The alerts that Alertmanager holds as active.
pub fn in_alertmanager(cluster: &Cluster) -> String {
    cluster.switch.sh(&format!("curl -fsS --noproxy '*' http://{SWITCH}:9093/api/v2/alerts"))
}
