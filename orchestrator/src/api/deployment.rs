//! Answers `GetDeployment` and `GetSettings`: what ctl must know before it turns a Compose file into a spec.

use proto::compat::versions::VARIABLE_CHANGES;
use proto::id::ProjectName;
use proto::spec::{ContainerSpec, ProjectSpec, ServiceSpec};
use proto::v1;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::engine::admission::pools;
use crate::engine::model::Quota;
use crate::engine::model::{Artifact, Node, ProjectSettings};
use crate::engine::quota;
use crate::engine::{POOLS, State};

pub(super) fn deployment(state: &State, project: &ProjectName, is_admin: bool) -> v1::GetDeploymentResponse {
    let mut artifacts = Vec::from_iter(state.artifacts_of(project).filter(|a| state.live_holders(a).next().is_some()));
    artifacts.sort_by_key(|artifact| Reverse(artifact.modified));
    let without_layers = |artifact: &Arc<Artifact>| {
        let mut view = artifact_view(state, artifact);
        view.manifest.iter_mut().flat_map(|manifest| &mut manifest.images).for_each(|image| image.layers.clear());
        view
    };
    let volumes: BTreeSet<&String> = state.volumes_in(project).filter(|v| !v.removing).map(|v| &v.key.name).collect();
    // The project's own come last, and so win.
    let mut usable = ProjectSettings { granted: state.granted(project).clone(), ..ProjectSettings::default() };
    for settings in state.settings_scopes(project).rev().filter_map(|scope| state.settings_of(scope)) {
        usable.logins.extend(settings.logins.clone());
        usable.secrets.extend(settings.secrets.clone());
        usable.variables.extend(settings.variables.clone());
    }
    let pulled = state.settings_of(Some(project)).into_iter().flat_map(|settings| &settings.pulled);
    let source = state.source(state.preview(project).map_or(project, |preview| &preview.parent));
    v1::GetDeploymentResponse {
        release: state.project(project).map(|project| (&outline(project.spec())).into()),
        volumes: volumes.into_iter().cloned().collect(),
        artifacts: artifacts.into_iter().map(without_layers).collect(),
        nodes: state.nodes().map(|node| node_view(state, node)).collect(),
        settings: Some(settings_view(state, Some(state.settings_owner(project)), &usable, true)),
        is_admin: is_admin && !state.policy(project).restricts_admins,
        preview: state.preview_terms(project).map(Into::into),
        source_hosts: source.map(|source| source.settings.hosts.clone()).unwrap_or_default(),
        known_notices: state.project(project).iter().flat_map(|project| &project.known_notices).copied().collect(),
        state_version: state.version(),
        files_max_bytes: if state.version() >= POOLS { pools::files_max(state, project) } else { 0 },
        pulled: pulled.filter(|(_, digest)| !digest.is_empty()).map(|(name, _)| name.clone()).collect(),
    }
}

/// Without environments and commands, which may hold passwords.
fn outline(spec: &ProjectSpec) -> ProjectSpec {
    let service = |whole: &ContainerSpec| {
        let mut container = ContainerSpec {
            image: whole.image.clone(),
            image_id: whole.image_id.clone(),
            image_digest: whole.image_digest.clone(),
            mounts: whole.mounts.clone(),
            isolation: whole.isolation.clone(),
            logging: whole.logging.clone(),
            ..ContainerSpec::default()
        };
        container.logging.options.retain(|key, _| proto::needs::is_log_address(key));
        container.logging.options.values_mut().for_each(|to| *to = proto::needs::without_password(to).to_owned());
        ServiceSpec { container: Arc::new(container), ..ServiceSpec::default() }
    };
    ProjectSpec {
        name: spec.name.clone(),
        services: spec.services.iter().map(|(name, whole)| (name.clone(), service(&whole.container))).collect(),
        volumes: Default::default(),
        networks: Default::default(),
        directories: spec.directories.clone(),
        copies: Default::default(),
    }
}

fn node_view(state: &State, node: &Node) -> v1::DeploymentNode {
    v1::DeploymentNode {
        name: node.info.hostname.clone(),
        arch: proto::image_name::architecture(&node.info.arch).to_owned(),
        engine_version: node.info.engine_version.clone(),
        features: node.info.features.iter().cloned().collect(),
        up: node.is_up(),
        bridge: state.cluster().map(proto::label::bridge_name).unwrap_or_default(),
        gateway: node.network.gateway.to_string(),
    }
}

pub(super) fn artifact_view(state: &State, artifact: &Artifact) -> v1::Artifact {
    let holders = state.live_holders(artifact).map(|node| state.node_name(node)).collect();
    v1::Artifact { manifest: Some((&artifact.manifest).into()), holders }
}

pub(super) fn settings_view(
    state: &State,
    project: Option<&ProjectName>,
    settings: &ProjectSettings,
    with_variables: bool,
) -> v1::ProjectSettings {
    let secrets = settings.secrets.iter().map(|(name, secret)| {
        (name.clone(), v1::StoredSecret { digest: secret.digest.0.clone(), created_at_unix_ms: secret.created_at.0 })
    });
    let Quota { priority, replicas, cpu_millis, memory_bytes } = settings.quota;
    let variables = settings.variables.iter().filter(|_| with_variables);
    let limited = project.filter(|_| settings.quota != Quota::default());
    let own = state.settings_of(project).filter(|_| with_variables && project.is_some());
    let has_none = own.is_none_or(|own| own.variables.is_empty());
    v1::ProjectSettings {
        variables_revision: own.map_or(0, |own| own.variables_revision().0),
        undeployed_variables: project
            .filter(|_| with_variables)
            .map(|it| state.undeployed_variables(it))
            .unwrap_or_default(),
        unconfirmed_variables: own.into_iter().flat_map(|own| &own.unconfirmed.names).cloned().collect(),
        unnamed_variables: own.map_or(0, |own| own.unconfirmed.unnamed.len() as u32),
        reads_committed_env: own.is_some_and(|own| own.reads_committed_env)
            || has_none && state.version() >= VARIABLE_CHANGES,
        quota: limited.map(|_| v1::Quota { priority, replicas, cpu_millis, memory_bytes }),
        used: limited.map(|project| {
            let [replicas, cpu_millis, memory_bytes] = quota::used(state, project).map(Some);
            v1::Quota { priority, replicas, cpu_millis, memory_bytes }
        }),
        project: project.map(ToString::to_string).unwrap_or_default(),
        permissions: settings.granted.iter().map(ToString::to_string).collect(),
        logins: settings.logins.iter().map(|(registry, login)| (registry.clone(), login.username.clone())).collect(),
        secrets: secrets.collect(),
        variables: variables.map(|(name, variable)| (name.clone(), variable.into())).collect(),
    }
}
