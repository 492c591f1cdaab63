//! Promise: a caller who is restricted to some projects learns nothing of the others, and cannot fill the nodes' memory.

use proto::v1;
use proto::v1::console_client::ConsoleClient;
use proto::v1::control_client::ControlClient;
use proto::v1::projects_client::ProjectsClient;
use proto::v1::services_client::ServicesClient;
use tests::site::{LONG, Site, channel_as, shop};
use tonic::transport::Channel;
use tonic::{Code, Status};

type Control = ControlClient<Channel>;

async fn deployer(site: &Site) -> Control {
    ControlClient::new(channel_as(&site.operator("dan", "deployer", "shop").await, site.operators()))
}

pub async fn put(control: &mut Control, content: &str, digest_only: bool) -> String {
    let (kind, content) = (v1::BlobKind::Secret.into(), content.into());
    let request = v1::PutBlobRequest { kind, content, digest_only, ..Default::default() };
    control.put_blob(request).await.expect("it is taken").into_inner().digest
}

pub fn with_secret(project: &str, digest: &str) -> v1::ApplyProjectRequest {
    let (kind, name, target) = (v1::BlobKind::Secret.into(), "pin".to_owned(), "/run/secrets/pin".to_owned());
    let file = v1::FileMount { kind, name, digest: digest.to_owned(), target, mode: 0o444, ..Default::default() };
    let project = v1::ProjectSpec { name: project.to_owned(), ..shop(vec![file]) };
    v1::ApplyProjectRequest { project: Some(project), ..Default::default() }
}

pub fn words<T>(answer: Result<T, Status>) -> String {
    answer.map_or_else(|status| status.message().to_owned(), |_| "done".to_owned())
}

#[tokio::test]
async fn a_right_guess_at_a_secret_gets_the_answers_of_a_wrong_one() {
    let site = Site::new(LONG).await;
    let (mut admin, mut dan) = (site.control(), deployer(&site).await);
    let digest = put(&mut admin, "1234", false).await;
    admin.apply_project(with_secret("bank", &digest)).await.expect("applied");

    let mut answers = Vec::new();
    for guess in ["1234", "9999"] {
        let digest = put(&mut dan, guess, true).await;
        let mut faulty = with_secret("shop", &digest);
        faulty.project.iter_mut().flat_map(|p| p.services.values_mut()).for_each(|s| s.replicas = 5_000_000);
        let refusals =
            [dan.apply_project(with_secret("shop", &digest)).await, dan.apply_project(faulty).await].map(words);
        let planned = words(dan.plan_project(with_secret("shop", &digest)).await);
        let before = site.snapshot().await.revision;
        put(&mut dan, guess, false).await;
        answers.push((refusals, planned, site.snapshot().await.revision > before));
    }
    assert_eq!(answers[0], answers[1]);
    assert!(answers[0].0[0].contains("has not been uploaded") && answers[0].1 == "done", "{answers:?}");
    dan.apply_project(with_secret("shop", &digest)).await.expect("whoever has the content may use it");
    site.shutdown().await;
}

#[tokio::test]
async fn a_node_is_not_explained_beside_the_own_project() {
    let site = Site::new(LONG).await;
    let (mut dan, node) = (deployer(&site).await, "00000000000000a1".to_owned());
    let own = Some(v1::ServiceKey { project: "shop".to_owned(), service: "web".to_owned() });
    for request in [
        v1::WhyRequest { project: "shop".to_owned(), node: node.clone(), ..Default::default() },
        v1::WhyRequest { service: own, node, ..Default::default() },
    ] {
        assert_eq!(dan.why(request).await.expect_err("refused").code(), Code::PermissionDenied);
    }
    site.shutdown().await;
}

#[tokio::test]
async fn routes_that_are_small_on_the_wire_and_large_in_memory_are_refused() {
    let site = Site::new(LONG).await;
    let mut dan = deployer(&site).await;
    let mut apply = async |pattern: &str| {
        let rule = format!("Host(`a.test`) && PathRegexp({})", vec![format!("`{pattern}`"); 200].join(","));
        let route = v1::Route { name: "r".to_owned(), rule, port: 80, ..Default::default() };
        let mut project = shop(Vec::new());
        project.services.values_mut().for_each(|service| service.routes = vec![route.clone()]);
        words(dan.apply_project(v1::ApplyProjectRequest { project: Some(project), ..Default::default() }).await)
    };
    assert_eq!(apply("^/api/v[0-9]+/").await, "done");
    let refusal = apply("a{900}").await;
    assert!(refusal.contains("more than 16 MiB"), "{refusal}");
    site.shutdown().await;
}

/// Three projects in their second release, which has a new secret and a new command. Returns the digest of `shop`'s secret.
async fn three_projects(site: &Site) -> String {
    let (mut admin, mut digest) = (site.control(), String::new());
    for project in ["bank", "staging", "shop"] {
        for word in ["first", "motto"] {
            digest = put(&mut admin, &format!("{project} {word}"), false).await;
            let mut request = with_secret(project, &digest);
            let services = request.project.iter_mut().flat_map(|spec| spec.services.values_mut());
            for container in services.flat_map(|service| &mut service.container) {
                container.command = Some(v1::StringList { items: vec![format!("{project}-{word}")] });
            }
            admin.apply_project(request).await.expect("applied");
        }
    }
    digest
}

#[tokio::test]
async fn lists_and_streams_have_the_projects_of_all_roles() {
    let site = Site::new(LONG).await;
    three_projects(&site).await;
    for (name, role, sees_bank) in [("bob", "viewer:shop", false), ("carol", "viewer", true)] {
        let channel = channel_as(&site.staging_deployer(name, &[role]).await, site.operators());
        let (mut control, mut console) = (ControlClient::new(channel.clone()), ConsoleClient::new(channel.clone()));
        let whole = v1::GetSnapshotRequest { events: 100, ..Default::default() };
        let events = v1::WatchEventsRequest { once: true, ..Default::default() };
        let mut snapshots = control.watch_snapshot(whole.clone()).await.expect("a stream").into_inner();
        let mut events = control.watch_events(events).await.expect("a stream").into_inner();
        let seen =
            |answer: &dyn std::fmt::Debug| ["staging", "shop", "bank"].map(|name| format!("{answer:?}").contains(name));
        let expected = [true, true, sees_bank];
        assert_eq!(seen(&control.get_snapshot(whole).await), expected);
        assert_eq!(seen(&snapshots.message().await), expected);
        assert_eq!(seen(&events.message().await), expected);
        assert_eq!(seen(&console.get_releases(v1::GetReleasesRequest::default()).await), expected);
        let settings = v1::GetSettingsRequest { pools: true, ..Default::default() };
        assert_eq!(seen(&ProjectsClient::new(channel).get_settings(settings).await), [true, false, false]);
    }
    site.shutdown().await;
}

#[tokio::test]
async fn a_deployer_of_staging_gets_no_secret_of_a_project_that_they_view() {
    let site = Site::new(LONG).await;
    let digest = three_projects(&site).await;
    for (name, role) in [("bob", "viewer:shop"), ("carol", "viewer")] {
        let channel = channel_as(&site.staging_deployer(name, &[role]).await, site.operators());
        let mut control = ControlClient::new(channel.clone());
        assert!(
            words(control.apply_project(with_secret("shop", &digest)).await).contains("is a viewer of project shop")
        );
        assert!(words(control.apply_project(with_secret("staging", &digest)).await).contains("has not been uploaded"));

        let mut containers = String::new();
        for project in ["staging", "shop"] {
            let service = Some(v1::ServiceKey { project: project.to_owned(), service: "web".to_owned() });
            let found = ServicesClient::new(channel.clone()).get_container(v1::GetContainerRequest { service }).await;
            containers += &format!("{:?}", found.expect("a container"));
        }
        let releases = ConsoleClient::new(channel).get_releases(v1::GetReleasesRequest::default()).await;
        for text in [containers, format!("{releases:?}")] {
            assert_eq!(
                ["staging-motto", "shop-motto", &digest[..8]].map(|part| text.contains(part)),
                [true, false, false]
            );
        }
    }
    site.shutdown().await;
}

#[tokio::test]
async fn a_deployer_of_two_projects_uploads_for_one_at_a_time() {
    let site = Site::new(LONG).await;
    let roles = ["deployer:blog", "viewer:shop"];
    let mut bob = ControlClient::new(channel_as(&site.staging_deployer("bob", &roles).await, site.operators()));
    let upload = |project: &str| {
        let (kind, content, project) = (v1::BlobKind::Secret.into(), "1234".into(), project.to_owned());
        v1::PutBlobRequest { kind, content, project, ..Default::default() }
    };
    assert!(words(bob.put_blob(upload("")).await).contains("must name one of them"));
    assert!(words(bob.put_blob(upload("shop")).await).contains("is a viewer of project shop"));
    let digest = bob.put_blob(upload("staging")).await.expect("it is taken").into_inner().digest;
    assert_eq!(words(bob.apply_project(with_secret("staging", &digest)).await), "done");
    assert!(words(bob.apply_project(with_secret("blog", &digest)).await).contains("has not been uploaded"));
    site.shutdown().await;
}
