//! Validates a `PutExportRequest`.

use std::collections::BTreeSet;

use proto::convert::{enumerated_set, parsed, required};
use proto::export::{EXCLUDED_MAX, Export, RECEIVER_BYTES_MAX, Receiver, SAMPLE_ALL_PPM, SAMPLE_DEFAULT_PPM, Signal};
use proto::id::BlobDigest;
use proto::revision::Wall;
use proto::v1;
use proto_otlp::Client;
use serde_json::json;
use tonic::Status;

use crate::api::changes::invalid;
use crate::api::refusal::{check_name, wrong_field};
use crate::pki::salt::salted;

const PATHS: [(&str, &[Signal]); 3] = [
    ("/v1/logs", &[Signal::Logs, Signal::Events]),
    ("/v1/metrics", &[Signal::Metrics]),
    ("/v1/traces", &[Signal::Traces]),
];

pub(super) struct NewExport {
    /// Without `receiver` and the times.
    pub settings: Export,
    pub origin: String,
    pub client: Client,
    /// The content for `Export::receiver`.
    pub blob: Vec<u8>,
}

impl NewExport {
    pub(super) fn of(request: &v1::PutExportRequest) -> Result<NewExport, Status> {
        check_name(&request.name)?;
        let asked = enumerated_set("signals", request.signals.clone()).map_err(invalid)?;
        let (url, signals) = base_and_signals(&request.url, asked)?;
        let aws = request.aws.clone().map(TryInto::try_into).transpose().map_err(invalid)?;
        let receiver = Receiver { url: url.to_owned(), headers: request.headers.clone(), ca: request.ca.clone(), aws };
        if receiver.ca.len() > RECEIVER_BYTES_MAX {
            return Err(wrong_field("ca", &format!("is larger than {} KiB", RECEIVER_BYTES_MAX / 1024), ""));
        }
        let client = Client::new(&receiver).map_err(Status::invalid_argument)?;
        // The client has refused a user name and a query.
        let origin = Vec::from_iter(url.split('/').take(3)).join("/");
        let mut blob = json!(receiver);
        blob["salt"] = json!(salted("")?);
        Ok(NewExport { settings: settings(request, signals)?, origin, client, blob: blob.to_string().into_bytes() })
    }
}

fn settings(request: &v1::PutExportRequest, signals: BTreeSet<Signal>) -> Result<Export, Status> {
    let sample_ppm = request.sample_ppm.unwrap_or(SAMPLE_DEFAULT_PPM);
    if sample_ppm > SAMPLE_ALL_PPM {
        return Err(wrong_field("sample_ppm", "must be at most 1 000 000", ""));
    } else if request.excluded.len() > EXCLUDED_MAX {
        return Err(wrong_field("excluded", &format!("has more than {EXCLUDED_MAX} services"), ""));
    }
    let project = Some(&request.project).filter(|name| !name.is_empty()).map(|name| parsed("project", name));
    let excluded = request.excluded.iter().map(|key| required("excluded", Some(key.clone())));
    Ok(Export {
        receiver: BlobDigest(String::new()),
        signals,
        project: project.transpose().map_err(invalid)?,
        excluded: excluded.collect::<Result<_, _>>().map_err(invalid)?,
        sample_ppm,
        multiline: request.multiline,
        since: Wall(0),
        widened: Wall(0),
    })
}

/// Receivers' documentation often gives the URL of one signal.
fn base_and_signals(url: &str, asked: BTreeSet<Signal>) -> Result<(&str, BTreeSet<Signal>), Status> {
    let url = url.trim().trim_end_matches('/');
    let named = PATHS.into_iter().find_map(|(path, signals)| Some((url.strip_suffix(path)?, signals)));
    let (base, taken) = named.unwrap_or((url, &Signal::ALL));
    if let Some(other) = asked.iter().find(|signal| !taken.contains(signal)) {
        let problem = format!("ends in {}, an endpoint that does not accept {}", &url[base.len()..], other.name());
        return Err(wrong_field("url", &problem, "remove that suffix from the URL, or choose other signals"));
    }
    Ok((base, if asked.is_empty() { taken.iter().copied().collect() } else { asked }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(url: &str) -> v1::PutExportRequest {
        v1::PutExportRequest { name: "store".to_owned(), url: url.to_owned(), ..Default::default() }
    }

    #[test]
    fn the_url_of_one_signal_selects_it() {
        let mut asked = request("http://store:3100/hush/v1/logs/");
        let new = NewExport::of(&asked).unwrap();
        assert_eq!((&*new.origin, new.settings.signals), ("http://store:3100", [Signal::Logs, Signal::Events].into()));
        assert_eq!(serde_json::from_slice::<Receiver>(&new.blob).unwrap().url, "http://store:3100/hush");
        asked.signals.push(v1::Signal::Traces.into());
        assert!(NewExport::of(&asked).err().unwrap().message().contains("does not accept traces"));
    }

    #[test]
    fn nobody_can_compute_the_digest_of_a_receiver() {
        let blob = || NewExport::of(&request("http://store")).unwrap().blob;
        assert_ne!(blob(), blob());
    }
}
