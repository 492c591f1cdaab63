//! Promise: what nodes keep for all projects is bounded, whatever a client claims.

use std::fs;
use std::os::unix::net::UnixStream;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use agent::link::ServerAddress;
use agent_mirror::{Mode, Size, Source, Writers};
use proto::artifact::Manifest;
use proto::streams::{Action, Input, Output};
use proto::v1;
use proto::v1::projects_client::ProjectsClient;
use proto::v1::tasks_client::TasksClient;
use tests::site::{LONG, Site, channel_as, client_id, until};
use tokio_stream::StreamExt;
use tonic::transport::Channel;

const MIB: usize = 1 << 20;

/// Uploads a directory of so many equal bytes, which compress to almost none. Returns the problem, if there is one.
async fn upload(channel: &Channel, project: &str, byte: u8, len: usize, claimed: usize) -> String {
    let (plain, mut compressed) = (vec![byte; len], Vec::new());
    shipping::layer::compress(&mut &plain[..], &mut compressed).expect("compresses");
    let digest = format!("sha256:{}", proto::digest::sha256_hex(&plain));
    let put = v1::PutArtifactAction {
        project: project.to_owned(),
        manifest: Some((&Manifest::of_directory("./html", &digest)).into()),
        sizes: [(digest, claimed as u64)].into(),
        room: Some(v1::ArtifactRoom { artifact_bytes: u64::MAX, ..Default::default() }),
    };
    let open = v1::StreamOpen { action: Some(Action::PutArtifact(put)), ..Default::default() };
    let inputs = [Input::Open(open), Input::Data(compressed.into()), Input::Eof(true)].map(v1::StreamInput::from);
    let mut client = TasksClient::new(channel.clone());
    let mut outputs = match client.put_artifact(tokio_stream::iter(inputs).chain(tokio_stream::pending())).await {
        Ok(outputs) => outputs.into_inner(),
        Err(status) => return format!("before the transfer: {}", status.message()),
    };
    loop {
        if let Some(Output::End(end)) = outputs.message().await.expect("it is not cut").expect("it has an end").output {
            return end.problem;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_is_stopped_at_the_share_of_its_project_whatever_size_it_claims() {
    let site = Site::new(LONG).await;
    let agent = site.run_agent("node", ServerAddress::Unix(site.dir.path().join("agents.sock")));
    until("the node is ready", async || site.snapshot().await.nodes.iter().any(|n| n.state == "ready").then_some(()))
        .await;
    let admin = channel_as(&site.operator("root", "admin", "").await, site.operators());
    let deployer = channel_as(&site.operator("alice", "deployer", "shop").await, site.operators());
    let set_share = async |bytes: usize| {
        let asked = v1::SetPoolLimitRequest {
            request: Some(v1::RequestId { client: client_id(), sequence: 1 }),
            project: "shop".to_owned(),
            pool: "images".to_owned(),
            bytes: Some(bytes as u64),
        };
        ProjectsClient::new(admin.clone()).set_pool_limit(asked).await.expect("an admin may");
    };
    set_share(3 * MIB).await;
    assert_eq!(upload(&deployer, "shop", 1, 2 * MIB, 1).await, "");
    let honest = upload(&deployer, "shop", 2, 2 * MIB, 2 * MIB).await;
    assert!(honest.starts_with("before the transfer") && honest.contains("the project's share of 3.0 MiB"), "{honest}");
    let false_claim = upload(&deployer, "shop", 2, 2 * MIB, 1).await;
    assert!(
        false_claim.starts_with("node ") && false_claim.contains("the project's share of 3.0 MiB"),
        "{false_claim}"
    );
    let stored = fs::read_dir(site.dir.path().join("node/artifacts/shop")).expect("the node has a store");
    assert_eq!(stored.count(), 2, "only the layer and the manifest of the first upload");
    assert_eq!(upload(&admin, "blog", 2, 2 * MIB, 1).await, "");
    set_share(4 * MIB).await;
    assert_eq!(upload(&deployer, "shop", 2, 2 * MIB, 1).await, "");
    agent.stop().await.expect("ends in order");
    site.shutdown().await;
}

struct NoWriters;

impl Writers for NoWriters {
    fn pause(&mut self) -> std::io::Result<Option<Instant>> {
        Ok(Some(Instant::now()))
    }

    fn resume(&mut self) -> std::io::Result<bool> {
        Ok(true)
    }
}

fn peak_memory() -> usize {
    let status = fs::read_to_string("/proc/self/status").expect("is readable");
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
    peak.expect("the kernel tells it").parse::<usize>().expect("a number") << 10
}

#[test]
fn a_copy_of_many_files_takes_little_memory_for_each() {
    const FILES: usize = 40_000;
    /// For both ends together.
    const BYTES_PER_FILE_MAX: usize = 1_000;
    tests::own_process::run(&[], || {
        let dir = tempfile::tempdir_in("/dev/shm").expect("a temporary directory");
        let sources = [Source::whole("volume", dir.path().join("volume"))];
        let pass = || {
            let (near, far) = UnixStream::pair().expect("a socket pair");
            let mode = Mode::Paused { writers: &mut NoWriters, max_pause: Duration::from_secs(600) };
            std::thread::scope(|scope| {
                scope.spawn(|| agent_mirror::receive(&dir.path().join("mirror"), far).expect("receives"));
                agent_mirror::send(&sources, &dir.path().join("state"), mode, 1, near, &AtomicBool::new(false))
            })
            .expect("sends")
        };
        fs::create_dir(&sources[0].dir).expect("creates");
        pass();
        assert_eq!(Size::of_saved(&dir.path().join("mirror")), Some(Size::Small));
        let before = peak_memory();
        (0..FILES).for_each(|number| fs::write(sources[0].dir.join(format!("file-{number}")), "").expect("writes"));
        let report = pass();
        let per_file = (peak_memory() - before) / FILES;
        println!("{per_file} bytes for each file, and a pause of {:?}", report.pause);
        assert!(per_file < BYTES_PER_FILE_MAX);
        assert_eq!(Size::of_saved(&dir.path().join("mirror")), Some(Size::Large));
        let copy = agent_mirror::data_dir(&dir.path().join("mirror")).join("volume");
        assert_eq!(fs::read_dir(copy).expect("there is a copy").count(), FILES);
    });
}
