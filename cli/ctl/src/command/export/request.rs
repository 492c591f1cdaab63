//! Makes the request of `ctl export add` from its options, files and variables. No error shows a header's value.

use std::collections::BTreeMap;
use std::path::Path;

use proto::convert::WireEnum;
use proto::export::RECEIVER_BYTES_MAX;
use proto::id::ServiceKey;
use proto::v1;

use crate::args::ExportAddArgs;
use crate::exit::Failure;
use crate::stored;

pub(super) fn of(args: &ExportAddArgs) -> Result<v1::PutExportRequest, Failure> {
    if args.name.contains("://") {
        return Err(Failure::usage("the export's name must come before its URL").hint("ctl export add NAME URL"));
    }
    let [from_file, ca] = [&args.headers_from, &args.ca].map(|path| path.as_deref().map(read).transpose());
    let excluded =
        args.exclude.iter().filter(|name| !name.is_empty()).map(|name| service(name, args.project.as_deref()));
    Ok(v1::PutExportRequest {
        request: None,
        name: args.name.clone(),
        url: args.url.clone(),
        headers: headers(&args.header, &from_file?.unwrap_or_default()).map_err(Failure::usage)?,
        ca: ca?.unwrap_or_default(),
        aws: args.aws_sigv4.as_deref().map(aws_signing).transpose()?,
        project: match args.project.as_deref() {
            Some("") => {
                return Err(
                    Failure::usage("--project is empty").hint("omit --project to export data from the whole cluster")
                );
            }
            project => project.unwrap_or_default().to_owned(),
        },
        signals: args.signals.iter().map(|signal| signal.number()).collect(),
        excluded: excluded.collect::<Result<_, _>>()?,
        sample_ppm: args.sample_ppm,
        multiline: args.multiline,
        replace: args.replace,
        skip_check: args.no_check,
    })
}

fn read(path: &Path) -> Result<String, Failure> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
    let bytes = stored::read_file(Path::new(""), path, RECEIVER_BYTES_MAX)?;
    match crate::token_text::decoded(&bytes) {
        Ok(text) if text.trim().is_empty() => Err(Failure::refused(format!("{name} is empty"))),
        Ok(text) => Ok(text),
        Err(_) => Err(Failure::refused(format!("{name} is not UTF-8 text"))),
    }
}

fn headers(options: &[String], file: &str) -> Result<BTreeMap<String, String>, String> {
    let lines = file.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let lines = lines.map(|(line, number)| (line, format!("line {number} of the headers")));
    let mut headers = BTreeMap::new();
    for (line, place) in options.iter().map(|option| (option.as_str(), "a --header".to_owned())).chain(lines) {
        let (name, value) = line.split_once([':', '=']).unwrap_or_default();
        let (name, value) = (name.trim().to_ascii_lowercase(), value.trim());
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
            return Err(format!("{place} is neither `NAME: VALUE` nor `NAME=VALUE`"));
        } else if value.is_empty() {
            return Err(format!("{place} has no value"));
        } else if headers.insert(name.clone(), value.to_owned()).is_some() {
            return Err(format!("the header `{name}` is given twice"));
        }
    }
    Ok(headers)
}

fn service(name: &str, project: Option<&str>) -> Result<v1::ServiceKey, Failure> {
    let full = project.filter(|_| !name.contains('/')).map_or(name.to_owned(), |project| format!("{project}/{name}"));
    let key: ServiceKey =
        full.parse().map_err(|_| Failure::usage(format!("--exclude {name} must have the form PROJECT/SERVICE")))?;
    match project.filter(|project| *project != key.project.as_str()) {
        Some(project) => Err(Failure::usage(format!("--exclude {name}: that service is not in the project {project}"))),
        None => Ok((&key).into()),
    }
}

fn aws_signing(scope: &str) -> Result<v1::AwsSigning, Failure> {
    let malformed = || Failure::usage("--aws-sigv4 takes REGION/SERVICE, such as eu-west-1/xray");
    let (region, service) = scope.split_once('/').ok_or_else(malformed)?;
    let variable = |name: &str| {
        let value = std::env::var(name).ok().filter(|value| !value.is_empty());
        value.ok_or_else(|| Failure::usage(format!("--aws-sigv4 needs the environment variable {name}")))
    };
    Ok(v1::AwsSigning {
        region: region.to_owned(),
        service: service.to_owned(),
        access_key_id: variable("AWS_ACCESS_KEY_ID")?,
        secret_access_key: variable("AWS_SECRET_ACCESS_KEY")?,
        session_token: variable("AWS_SESSION_TOKEN").unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_split_at_its_first_separator() {
        let read = headers(&["X-Scope=a:b".to_owned()], "# login\r\n\r\nAuthorization: Basic YTpi== \r\n").unwrap();
        assert_eq!(format!("{read:?}"), r#"{"authorization": "Basic YTpi==", "x-scope": "a:b"}"#);
    }

    #[test]
    fn a_refusal_shows_no_value() {
        for file in ["Bearer hush", "Basic hush==", "hush=", ": hush", "a: hush\nA=hush"] {
            assert!(!headers(&[], file).unwrap_err().contains("hush"), "{file}");
        }
    }
}
