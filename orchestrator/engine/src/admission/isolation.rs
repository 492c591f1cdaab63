//! What a deployer who is restricted to one project may not do to the others. See `docs/decisions/0046-isolation.md`.

use proto_model::command;
use proto_model::id::{BlobDigest, ProjectName, ServiceKey};
use proto_model::needs::Permission;
use proto_model::route::rule::{ANY_HOST, Rule};
use proto_model::route::{LabelRoutes, Route, is_label_proxy, wildcard_of};
use proto_model::spec::ProjectSpec;
use proto_model::zone::is_reserved_for;
use std::collections::{BTreeMap, BTreeSet};

use crate::admission;
use crate::networking::networks;
use crate::networking::routes::{Obstacles, publishes, routes};
use crate::outcome::FieldProblem;
use crate::projection::gateway;
use crate::state::State;

/// A pattern that matches this is meant for any host.
const UNLIKELY_HOST: &str = "zq7.xj3.invalid";

/// A service of the deployer's project, and what it would do.
type Intrusion = (ServiceKey, String);

/// The blobs of a spec that are missing, or that the project has neither uploaded nor been given. Both get the same
/// answer, or the digest of a guess would tell whether another project has that secret.
pub fn unknown_blobs(state: &State, spec: &ProjectSpec) -> BTreeSet<BlobDigest> {
    let is_uploaded = |digest: &BlobDigest| state.blob(digest).is_some_and(|b| b.uploaded_for.contains(&spec.name));
    let mut unknown = BTreeSet::from_iter(digests(spec).filter(|digest| !is_uploaded(digest)));
    let releases = state.project(&spec.name).into_iter().flat_map(|project| &project.releases);
    let settings = state.settings_scopes(&spec.name).filter_map(|project| state.settings_of(project));
    let secrets = settings.flat_map(|settings| settings.usable_blobs().cloned());
    if !unknown.is_empty() {
        for given in releases.flat_map(|release| digests(&release.spec)).chain(secrets) {
            if state.blob(&given).is_some() {
                unknown.remove(&given);
            }
        }
    }
    unknown
}

fn digests(spec: &ProjectSpec) -> impl Iterator<Item = BlobDigest> {
    spec.services.values().flat_map(|service| service.blobs()).map(|(_, _, digest)| digest)
}

/// `unknown_blobs` as a refusal.
pub(crate) fn unknown_contents(state: &State, spec: &ProjectSpec) -> Vec<FieldProblem> {
    let unknown = unknown_blobs(state, spec);
    let files = spec.services.iter().flat_map(|(name, service)| service.blobs().map(move |blob| (name, blob)));
    let files = files.filter(|(_, (_, _, digest))| unknown.contains(digest));
    files.map(|(service, (_, file, _))| admission::not_uploaded(service, file)).collect()
}

/// What a change of `project` has done to other projects, unless it has the grant for that.
pub(crate) fn intrusions(before: &State, after: &State, project: &ProjectName) -> Vec<FieldProblem> {
    if after.granted(project).contains(&Permission::CrossProject) {
        return Vec::new();
    }
    let change = Change { before, after, project };
    let found = [
        change.label_proxy(),
        change.gateway_port(),
        if after.policy(project).has_assigned_domain { None } else { change.host() },
        change.forward_auth(),
        change.network(),
        change.internal_network(),
    ];
    let problem = |(key, what): Intrusion| FieldProblem {
        field: format!("services.{}", key.service),
        message: format!("{what}. This needs permission from an admin"),
        hint: format!(
            "an admin can run `{}`",
            command!("ctl permission grant {} -p {}", Permission::CrossProject, project)
        ),
    };
    found.into_iter().flatten().map(problem).collect()
}

fn is_pattern(claim: &str) -> bool {
    claim == ANY_HOST || claim.starts_with('~')
}

struct Change<'a> {
    before: &'a State,
    after: &'a State,
    project: &'a ProjectName,
}

impl Change<'_> {
    /// Also while no other project has labels: they would find them switched off.
    fn label_proxy(&self) -> Option<Intrusion> {
        let proxy = |state: &State| {
            let found = state.services_of(self.project).find(|s| is_label_proxy(&s.spec.container.image));
            found.map(|service| service.key.clone())
        };
        let key = proxy(self.after).filter(|_| proxy(self.before).is_none())?;
        Some((
            key,
            "the service's image is a reverse proxy, and deploying one makes the gateway stop serving the \
             label-based routes of all projects"
                .to_owned(),
        ))
    }

    fn gateway_port(&self) -> Option<Intrusion> {
        let (was, settings) = (Obstacles::of(self.before), &self.after.gateway().settings);
        let free = [(&was.http, settings.http_port), (&was.https, settings.https_port)];
        free.into_iter().filter_map(|(obstacle, port)| port.filter(|_| obstacle.is_none())).find_map(|port| {
            let taker = self.after.services_of(self.project).find(|service| publishes(&service.spec, port))?;
            routes(self.before).find(|(key, route)| key.project != *self.project && was.to(route).is_none())?;
            Some((taker.key.clone(), format!("the service would take port {port} from the routes of another project")))
        })
    }

    /// Routes that are only inactive count, too: they get their hosts back when their obstacle goes.
    fn host(&self) -> Option<Intrusion> {
        let counts = |route: &Route| !route.from_labels || self.after.gateway().settings.labels != LabelRoutes::Off;
        let claims = |state: &State| {
            let mut claims = BTreeMap::new();
            for (key, route) in routes(state).filter(|(key, route)| key.project == *self.project && counts(route)) {
                for claim in route.claims() {
                    // Routes without a name or wildcard compete by rule and priority, so each change is a new claim.
                    let rank = is_pattern(&claim).then(|| (route.rule.clone(), route.priority, route.scheme.as_str()));
                    claims.insert((claim, rank), key.clone());
                }
            }
            claims
        };
        let (had, mut new) = (claims(self.before), claims(self.after));
        new.retain(|claim, _| !had.contains_key(claim));
        new.first_key_value()?;
        let others = routes(self.after).filter(|(key, route)| key.project != *self.project && counts(route));
        let (mut taken, mut patterns) = (BTreeSet::new(), Vec::new());
        for rule in others.filter_map(|(_, route)| route.rule.parse::<Rule>().ok()) {
            let claims = rule.claims();
            if rule.may_match_host(UNLIKELY_HOST) {
                taken.insert(ANY_HOST.to_owned());
            } else if claims.iter().any(|claim| is_pattern(claim)) {
                patterns.push(rule);
            }
            taken.extend(claims);
        }
        // A name wins over a wildcard, and that over a pattern. A route for any host owns none.
        let zone = self.after.gateway().settings.zone.as_ref();
        let overlaps = |claim: &str| match claim {
            _ if taken.contains(claim) => true,
            // The zone is for all projects, and each has its automatic names there whatever the others claim.
            _ if zone.is_some_and(|zone| is_pattern(claim) || claim.strip_prefix("*.") == Some(zone)) => true,
            _ if zone.is_some_and(|zone| is_reserved_for(claim, zone, self.project)) => false,
            _ if is_pattern(claim) => !patterns.is_empty() || taken.contains(ANY_HOST),
            _ if claim.starts_with('*') => !patterns.is_empty(),
            host => {
                wildcard_of(host).is_some_and(|wildcard| taken.contains(&wildcard))
                    || patterns.iter().any(|rule| rule.may_match_host(host))
            }
        };
        let ((claim, _), key) = new.into_iter().find(|((claim, _), _)| overlaps(claim))?;
        Some((key, format!("the service's route for {claim:.100} could take requests from another project")))
    }

    fn forward_auth(&self) -> Option<Intrusion> {
        let others = routes(self.after).filter(|(key, _)| key.project != *self.project);
        others.flat_map(|(key, route)| route.forward_auths().map(move |auth| (key, auth))).find_map(|(key, auth)| {
            let now = gateway::auth_service(self.after, key, auth).filter(|now| now.project == *self.project)?;
            let was_ours = gateway::auth_service(self.before, key, auth).is_some_and(|was| was.project == now.project);
            (!was_ours)
                .then(|| (now.clone(), "the service would control access to a route of another project".to_owned()))
        })
    }

    /// Another project's own network, and names on a shared one that could hide a host of the internet.
    fn network(&self) -> Option<Intrusion> {
        let others = || self.after.services().filter(|service| service.key.project != *self.project);
        let private = BTreeSet::from_iter(others().flat_map(|service| networks::private_of(service)));
        let shared = BTreeSet::from_iter(others().flat_map(|service| networks::of(self.after, service).into_keys()));
        let had = self.before.services_of(self.project).flat_map(|service| networks::names(self.before, service));
        let had = BTreeSet::from_iter(had);
        let was_on = BTreeSet::from_iter(had.iter().map(|(network, _)| network));
        self.after.services_of(self.project).find_map(|service| {
            let what = networks::names(self.after, service).difference(&had).find_map(|(network, name)| {
                if private.contains(network) && !was_on.contains(network) {
                    return Some(format!("the service would join `{network}`, the network of another project"));
                }
                (name.contains('.') && shared.contains(network)).then(|| {
                    format!(
                        "other projects on network `{network}` would reach the service as {name}, \
                         instead of the real host of that name"
                    )
                })
            })?;
            Some((service.key.clone(), what))
        })
    }

    fn internal_network(&self) -> Option<Intrusion> {
        let declaring = self.after.services_of(self.project).find(|s| !networks::internal_of(s).is_empty())?;
        let (was, is) = (networks::internal(self.before), networks::internal(self.after));
        self.after.services().filter(|service| was != is && service.key.project != *self.project).find(|service| {
            networks::is_internal(self.after, service, &is) && !networks::is_internal(self.after, service, &was)
        })?;
        Some((
            declaring.key.clone(),
            "`internal: true` on the service's network would also cut off another project's services from the internet"
                .to_owned(),
        ))
    }
}
