//! Promise: a sealed variable is its project's own, and a client that would ignore stored variables cannot deploy.

use proto::v1;
use proto::v1::control_client::ControlClient;
use proto::v1::projects_client::ProjectsClient;
use proto::variable::{VALUE_MAX_BYTES, VARIABLES_MAX};
use tests::site::{LONG, Site, channel_as, shop};
use tonic::Code;
use tonic::transport::Channel;

const PASSWORD: &str = "planted-password";

async fn deployer(site: &Site, project: &str) -> Channel {
    channel_as(&site.operator(project, "deployer", project).await, site.operators())
}

fn setting(project: &str, name: &str, value: &str) -> v1::ChangeVariablesRequest {
    let set = vec![v1::NewVariable { name: name.to_owned(), value: value.to_owned(), plain: false }];
    v1::ChangeVariablesRequest { project: project.to_owned(), set, ..Default::default() }
}

/// Stores the password, and returns its digest.
async fn store(channel: &Channel, project: &str) -> String {
    let mut projects = ProjectsClient::new(channel.clone());
    for is_new in [true, false] {
        let answer = projects.change_variables(setting(project, "PW", PASSWORD)).await.expect("stored");
        assert_eq!(answer.into_inner().changed, is_new);
    }
    let answer = projects.get_settings(v1::GetSettingsRequest { project: project.to_owned(), pools: false }).await;
    let settings = answer.expect("listed").into_inner().settings;
    assert!(!format!("{settings:?}").contains(PASSWORD));
    settings[0].variables["PW"].digest.clone()
}

fn using(digest: &str, knows_variables: bool) -> v1::ApplyProjectRequest {
    let mut project = shop(Vec::new());
    for container in project.services.values_mut().flat_map(|service| &mut service.container) {
        container.sealed.push(v1::SealedValue { name: "PW".to_owned(), digest: digest.to_owned() });
    }
    v1::ApplyProjectRequest { project: Some(project), knows_variables, ..Default::default() }
}

#[tokio::test]
async fn a_sealed_value_is_only_for_its_project_and_for_clients_that_know_of_it() {
    let site = Site::new(LONG).await;
    let (ours, theirs) = (deployer(&site, "shop").await, deployer(&site, "bank").await);
    let (own, foreign) = (store(&ours, "shop").await, store(&theirs, "bank").await);
    let mut control = ControlClient::new(ours);
    let secret = v1::PutBlobRequest {
        kind: v1::BlobKind::Secret.into(),
        content: format!("bank\0PW\0{PASSWORD}").into(),
        ..Default::default()
    };
    assert!(own != foreign && control.put_blob(secret).await.unwrap().into_inner().digest != foreign);
    for (request, words) in [(using(&foreign, true), "has not been uploaded"), (using(&own, false), "upgrade ctl")] {
        let refusal = control.apply_project(request).await.unwrap_err();
        assert!(refusal.message().contains(words), "{refusal}");
    }
    control.apply_project(using(&own, true)).await.unwrap();
    site.shutdown().await;
}

#[tokio::test]
async fn what_cannot_be_a_variable_is_refused() {
    let site = Site::new(LONG).await;
    let mut projects = ProjectsClient::new(deployer(&site, "shop").await);
    let largest = setting("shop", "A", &"x".repeat(VALUE_MAX_BYTES));
    let repeated = |one: &v1::ChangeVariablesRequest, times| v1::ChangeVariablesRequest {
        set: vec![one.set[0].clone(); times],
        ..one.clone()
    };
    for request in [
        setting("shop", "A B", "1"),
        setting("shop", &"A".repeat(256), "1"),
        setting("shop", "COMPOSE_FILE", "1"),
        setting("shop", "A", "\0"),
        setting("shop", "A", &"x".repeat(VALUE_MAX_BYTES + 1)),
        repeated(&largest, 8),
        repeated(&setting("shop", "A", "1"), VARIABLES_MAX + 1),
    ] {
        assert_eq!(projects.change_variables(request).await.unwrap_err().code(), Code::InvalidArgument);
    }
    projects.change_variables(largest).await.unwrap();
    site.shutdown().await;
}
