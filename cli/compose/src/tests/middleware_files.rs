//! A middleware means the same in YAML, in TOML and in labels, and what is not understood is refused with its line.

use std::collections::BTreeMap;

use proto_model::route::Middleware;

use crate::{Disk, Input, LoadOptions, middleware_files};

type Read = BTreeMap<String, Result<Vec<Middleware>, String>>;

fn read(files: &[(&str, &str)]) -> Result<Read, String> {
    let inputs = files.iter().map(|(name, text)| Input::Text { name: (*name).to_owned(), bytes: (*text).into() });
    let (profiles, env) = (Vec::new(), [("RANGE".to_owned(), "10.0.0.0/8".to_owned())].into());
    let options =
        LoadOptions { inputs: inputs.collect(), profiles, project_name: None, env, working_dir: "/nonexistent".into() };
    let all = middleware_files(&options, &Disk).map_err(|problems| problems[0].to_string())?.middlewares;
    Ok(all.into_iter().map(|(name, steps)| (name, steps.map_err(|problem| problem.to_string()))).collect())
}

#[test]
fn the_three_forms_say_the_same() {
    let yaml = "
http:
  middlewares:
    Office: {ipAllowList: {sourceRange: [10.0.0.0/8, 192.0.2.1]}}
    gzip: {compress: {}}
    www: {redirectRegex: {regex: '^a(.*)', replacement: 'b${1}', permanent: true}}
    all: {chain: {middlewares: [office@file, gzip]}}
";
    let toml = "
[http.middlewares]
  Office.ipAllowList.sourceRange = ['10.0.0.0/8', '192.0.2.1']
  www = {redirectRegex = {regex = '^a(.*)', replacement = 'b${1}', permanent = true}}
  [http.middlewares.gzip.compress]
  [http.middlewares.all.chain]
    middlewares = ['office', 'gzip']
";
    let compose = "
services:
  traefik:
    image: traefik
    labels:
      - traefik.http.middlewares.Office.ipallowlist.sourcerange=${RANGE}, 192.0.2.1
      - traefik.http.middlewares.gzip.compress=true
      - traefik.http.middlewares.all.chain.middlewares=office@docker,gzip
    deploy:
      labels:
        traefik.http.middlewares.www.redirectregex.regex: ^a(.*)
        traefik.http.middlewares.www.redirectregex.replacement: b$${1}
        traefik.http.middlewares.www.redirectregex.permanent: 'true'
";
    let expected = read(&[("a.yaml", yaml)]).unwrap();
    let office = Middleware::Allow(vec!["10.0.0.0/8".to_owned(), "192.0.2.1".to_owned()]);
    assert_eq!([&expected["office"], &expected["gzip"]], [&Ok(vec![office]), &Ok(vec![Middleware::COMPRESS])]);
    assert_eq!(expected["all"], Ok(["office", "gzip"].map(|name| Middleware::Named(name.to_owned())).into()));
    assert!(expected.len() == 4 && expected.values().all(Result::is_ok), "{expected:?}");
    assert_eq!([read(&[("a.toml", toml)]), read(&[("compose.yaml", compose)])], [Ok(expected.clone()), Ok(expected)]);
}

#[test]
fn nothing_is_left_out_of_a_middleware_in_silence() {
    for (definition, why) in [
        ("{ipAllowList: {sourceRange: [10.0.0.1], ipStrategy: {depth: 2}}}", "does not support this"),
        ("{ipAllowList: {sourceRange: []}}", "is empty"),
        ("{ipAllowList: {sourceRange: [{a: b}]}}", "does not support this"),
        ("{compress: {}, basicAuth: {users: [x]}}", "does not support this"),
        ("{headers: {customRequestHeaders: {X-Key: '{{ env \"KEY\" }}'}}}", "templates are not expanded"),
        ("{basicAuth: {usersFile: /users}}", "list the users in `basicauth.users`"),
        ("{basicAuth: {users: ['a:$$apr1$$H6uskkkW$$IgXLP6ewTrSuBkTrqE8wj/']}}", "do not write `$` as `$$`"),
        ("{chain: {middlewares: [m]}}", "contains itself"),
        ("{chain: {middlewares: []}}", "chain has an empty entry"),
        ("{}", "does not support this"),
        ("", "does not support this"),
    ] {
        let all = read(&[("a.yaml", &format!("http:\n  middlewares:\n    m: {definition}"))]).unwrap();
        assert!(all["m"].as_ref().is_err_and(|said| said.starts_with("a.yaml:3:") && said.contains(why)), "{all:?}");
    }
    let twice = "http: {middlewares: {m: {compress: {}}}}";
    assert!(read(&[("a.yaml", twice), ("b.yaml", twice)]).unwrap()["m"].as_ref().unwrap_err().starts_with("b.yaml:1:"));
    assert!(read(&[("a.yaml", twice), ("b.toml", "\n[http")]).unwrap_err().starts_with("b.toml:2:"));
    assert!(read(&[("traefik.yml", "entryPoints: {}")]).unwrap_err().contains("defines no middleware"));
}
