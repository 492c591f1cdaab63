//! Promise: a role for a project's previews reaches nothing else, and no caller can hand a preview its parent's secrets.

use proto::preview::{LABEL_MAX_CHARS, PREVIEWS_PER_PROJECT_MAX};
use proto::v1;
use proto::v1::control_client::ControlClient;
use proto::v1::previews_client::PreviewsClient;
use proto::v1::projects_client::ProjectsClient;
use tests::site::{LONG, Site, channel_as};
use tonic::Code;
use tonic::transport::Channel;

use crate::isolation::{put, with_secret, words};

const PREVIEW: &str = "shop-pr-1";

async fn with_role(site: &Site, name: &str, role: &str, project: &str) -> Channel {
    channel_as(&site.operator(name, role, project).await, site.operators())
}

fn enabling(project: &str, max: u32) -> v1::EnablePreviewsRequest {
    let settings = v1::PreviewSettings { domain: "apps.test".to_owned(), max, ..Default::default() };
    v1::EnablePreviewsRequest { project: project.to_owned(), settings: Some(settings), ..Default::default() }
}

fn first_of(project: &str) -> v1::PreviewRequest {
    v1::PreviewRequest { project: project.to_owned(), name: "pr-1".to_owned(), ..Default::default() }
}

/// An admin's channel, and the preview's id.
async fn two_parents(site: &Site) -> (Channel, u64) {
    let admin = with_role(site, "ada", "admin", "").await;
    let mut previews = PreviewsClient::new(admin.clone());
    for project in ["bank", "shop"] {
        previews.enable_previews(enabling(project, PREVIEWS_PER_PROJECT_MAX)).await.expect("enabled");
    }
    previews.open_preview(first_of("bank")).await.expect("opened");
    (admin, previews.open_preview(first_of("shop")).await.expect("opened").into_inner().id)
}

#[tokio::test]
async fn a_role_for_previews_reaches_only_those_of_its_project() {
    let site = Site::new(LONG).await;
    let (admin, preview_id) = two_parents(&site).await;
    let too_many = PreviewsClient::new(admin).enable_previews(enabling("shop", PREVIEWS_PER_PROJECT_MAX + 1)).await;
    assert_eq!(too_many.expect_err("refused").code(), Code::InvalidArgument);

    for (name, project, reaches_parent) in [("ci", "shop-previews", false), ("dan", "shop", true)] {
        let channel = with_role(&site, name, "deployer", project).await;
        let (mut control, mut previews) = (ControlClient::new(channel.clone()), PreviewsClient::new(channel));
        let digest = put(&mut control, name, false).await;
        let (kind, content, project) = (v1::BlobKind::Secret.into(), name.into(), PREVIEW.to_owned());
        control.put_blob(v1::PutBlobRequest { kind, content, project, ..Default::default() }).await.expect("taken");
        assert_eq!(previews.open_preview(first_of("shop")).await.expect("opened").into_inner().id, preview_id);
        let release = v1::ApplyProjectRequest { preview_id, knows_variables: true, ..with_secret(PREVIEW, &digest) };
        assert_eq!(words(control.apply_project(release).await), "done");
        assert_eq!(control.apply_project(with_secret("shop", &digest)).await.is_ok(), reaches_parent);
        for refused in [
            previews.enable_previews(enabling("shop", 9)).await.map(drop),
            previews.open_preview(first_of("bank")).await.map(drop),
            previews.remove_preview(first_of("bank")).await.map(drop),
            control.apply_project(with_secret("bank-pr-1", &digest)).await.map(drop),
        ] {
            assert_eq!(refused.expect_err("refused").code(), Code::PermissionDenied);
        }
        let squatted = previews.open_preview(v1::PreviewRequest { name: "billing".to_owned(), ..first_of("shop") });
        assert!(words(squatted.await).contains("must begin with `pr-`"));
        let listed = format!("{:?}", previews.get_previews(v1::GetPreviewsRequest::default()).await);
        assert!(listed.contains(PREVIEW) && !listed.contains("bank"), "{listed}");
    }
    let mut viewer = PreviewsClient::new(with_role(&site, "vera", "viewer", "shop").await);
    assert_eq!(viewer.reset_preview(first_of("shop")).await.expect_err("refused").code(), Code::PermissionDenied);
    site.shutdown().await;
}

#[tokio::test]
async fn a_link_and_a_label_are_checked_and_outlast_a_client_that_does_not_know_them() {
    let site = Site::new(LONG).await;
    let mut previews = PreviewsClient::new(with_role(&site, "ada", "admin", "").await);
    let choosing = |link: &str, label: String| {
        let mut request = enabling("shop", 1);
        let settings = request.settings.as_mut().expect("it has some");
        (settings.link, settings.label) = (Some(link.to_owned()), Some(label));
        request
    };
    for wrong in [choosing("web:0", String::new()), choosing("web", "é".repeat(LABEL_MAX_CHARS + 1))] {
        assert_eq!(previews.enable_previews(wrong).await.expect_err("refused").code(), Code::InvalidArgument);
    }
    previews.enable_previews(choosing("web:80", "é".repeat(LABEL_MAX_CHARS))).await.expect("enabled");
    previews.enable_previews(enabling("shop", 2)).await.expect("enabled");
    let listed = previews.get_previews(v1::GetPreviewsRequest::default()).await.expect("listed").into_inner();
    let settings = listed.policies[0].settings.clone().expect("it has some");
    assert_eq!((settings.link(), settings.label().chars().count()), ("web:80", LABEL_MAX_CHARS));
    site.shutdown().await;
}

#[tokio::test]
async fn a_preview_has_only_the_secrets_and_variables_of_its_group() {
    let site = Site::new(LONG).await;
    let (admin, preview_id) = two_parents(&site).await;
    let (mut control, mut projects) = (ControlClient::new(admin.clone()), ProjectsClient::new(admin));
    let mut digests = Vec::new();
    for owner in ["shop", "", "shop-previews"] {
        let (project, name, content) = (owner.to_owned(), "pin".to_owned(), format!("pin of {owner}"));
        let secret = v1::PutSecretRequest { project, name, content: content.clone().into(), ..Default::default() };
        projects.put_secret(secret).await.expect("stored");
        digests.push(put(&mut control, &content, true).await);
    }
    control.apply_project(with_secret("shop", &digests[0])).await.expect("applied");
    // Another connection has uploaded none of them.
    let mut control = ControlClient::new(with_role(&site, "bea", "admin", "").await);
    for (digest, answer) in digests.iter().zip(["has not been uploaded", "has not been uploaded", "done"]) {
        let release = v1::ApplyProjectRequest { preview_id, knows_variables: true, ..with_secret(PREVIEW, digest) };
        let said = words(control.apply_project(release).await);
        assert!(said.contains(answer), "{said}");
    }
    let said = words(control.apply_project(with_secret(PREVIEW, &digests[2])).await);
    assert!(said.contains("ctl apply --preview pr-1 -p shop"), "{said}");
    site.shutdown().await;
}
