//! Promise: a caller who is restricted to one project learns nothing of the others, and cannot fill the nodes' memory.

use proto::v1;
use proto::v1::control_client::ControlClient;
use tests::site::{LONG, Site, channel_as, shop};
use tonic::transport::Channel;
use tonic::{Code, Status};

type Control = ControlClient<Channel>;

async fn deployer(site: &Site) -> Control {
    ControlClient::new(channel_as(&site.operator("dan", "deployer", "shop").await, site.operators()))
}

async fn put(control: &mut Control, content: &str, digest_only: bool) -> String {
    let (kind, content) = (v1::BlobKind::Secret.into(), content.into());
    let request = v1::PutBlobRequest { kind, content, digest_only, ..Default::default() };
    control.put_blob(request).await.expect("it is taken").into_inner().digest
}

fn with_secret(project: &str, digest: &str) -> v1::ApplyProjectRequest {
    let (kind, name, target) = (v1::BlobKind::Secret.into(), "pin".to_owned(), "/run/secrets/pin".to_owned());
    let file = v1::FileMount { kind, name, digest: digest.to_owned(), target, mode: 0o444, ..Default::default() };
    let project = v1::ProjectSpec { name: project.to_owned(), ..shop(vec![file]) };
    v1::ApplyProjectRequest { project: Some(project), ..Default::default() }
}

fn words<T>(answer: Result<T, Status>) -> String {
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
