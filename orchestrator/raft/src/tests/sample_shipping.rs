//! Commands about artifacts, uploads and project settings, known since version 11, under the names of their fixtures.

use std::sync::Arc;

use orchestrator_engine::Command;
use orchestrator_engine::model::{ArtifactChange, SettingsChange, StoredLogin};
use proto::artifact::{ArtifactOrigin, ImageManifest, Manifest};
use proto::id::{NodeId, ProjectName};
use proto::needs::Permission;
use proto::revision::Revision;
use proto::spec::{
    BlobKind, ContainerSpec, Directory, DirectoryMode, Mount, MountSource, ProjectSpec, ServiceSpec, Upload,
};

use super::sample::{digest, sealed};

fn sha256(digit: char) -> String {
    format!("sha256:{}", digit.to_string().repeat(64))
}

/// None is refused by a State of version 11 that has the node 1.
pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let (node, project): (NodeId, ProjectName) = (NodeId(1), "site".parse().expect("a name"));
    let artifact = |change| Command::ChangeArtifact { project: project.clone(), change };
    let settings = |change| Command::ChangeSettings { project: Some(project.clone()), change };
    let (config, layers) = (sha256('a'), vec![sha256('1')]);
    let image = ImageManifest { platform: "linux/amd64".into(), config, layers, engine_id: sha256('e'), created_ms: 7 };
    let manifest = Manifest::of_images("site-web", ArtifactOrigin::Built, vec![image]);
    let login = StoredLogin { username: "ci".to_owned(), password: digest(9) };
    let secret = SettingsChange::PutSecret { name: "key".to_owned(), digest: digest(9), replace: true };
    let permissions =
        SettingsChange::Permissions { grant: [Permission::Build].into(), revoke: [Permission::Runtime].into() };
    let put = Command::PutProject { spec: Box::new(spec(&project, "")), expected_release: None, prune: false };
    vec![
        ("add-holder-11", artifact(ArtifactChange::AddHolder { manifest, node, sizes: Vec::new() })),
        ("remove-holder-11", artifact(ArtifactChange::RemoveHolder { id: sha256('a'), node: NodeId(2) })),
        ("forget-artifact-11", artifact(ArtifactChange::Forget { id: sha256('b'), modified: Revision(3) })),
        ("put-password-11", Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() }),
        ("put-login-11", settings(SettingsChange::PutLogin { registry: "ghcr.io".to_owned(), login })),
        ("put-stored-secret-11", settings(secret)),
        ("set-permissions-11", settings(permissions)),
        ("pulled-11", settings(SettingsChange::Pulled { image: "db:1".to_owned(), digest: sha256('d') })),
        ("put-project-uploads-11", put),
    ]
}

/// Known since version 12.
pub(super) fn project_with_file_times() -> Command {
    let spec = Box::new(spec(&"site".parse().expect("a name"), "aVVlAGhhc2gh"));
    Command::PutProject { spec, expected_release: None, prune: false }
}

fn spec(project: &ProjectName, times: &str) -> ProjectSpec {
    let upload = Upload { name: "./html".to_owned(), digest: sha256('c'), times: times.to_owned() };
    let mount =
        Mount { source: MountSource::Upload(upload), target: "/html".to_owned(), read_only: true, selinux: None };
    let container = ContainerSpec {
        image: "site-web".to_owned(),
        image_id: sha256('a'),
        mounts: vec![mount],
        ..ContainerSpec::default()
    };
    let service = ServiceSpec { container: Arc::new(container), ..ServiceSpec::default() };
    ProjectSpec {
        name: project.clone(),
        services: [("web".parse().expect("a name"), service)].into(),
        volumes: Default::default(),
        networks: Default::default(),
        copies: Default::default(),
        directories: [("./html".to_owned(), Directory::of(DirectoryMode::Send))].into(),
    }
}
