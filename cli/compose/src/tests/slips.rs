//! Typing errors and the habits of other tools: each is understood or pointed out.

use proto_model::route::Middleware;

use super::{loaded, service, shown, texts, web, world};
use crate::{Support, check, read_cron};

fn of_service(keys: &str) -> String {
    format!("services: {{app: {{image: a, {keys}}}}}\nvolumes: {{files: }}\n")
}

fn of_volume(keys: &str) -> String {
    format!("services: {{app: {{image: a, volumes: ['files:/f']}}}}\nvolumes: {{files: {{{keys}}}}}\n")
}

fn of_backup(keys: &str) -> String {
    of_volume(&format!("x-wherry: {{backup: {{to: far, {keys}}}}}"))
}

fn of_ofelia(schedule: &str) -> String {
    let job = "ofelia.job-exec.tidy";
    of_service(&format!("labels: [ofelia.enabled=true, {job}.command=x, '{job}.schedule={schedule}']"))
}

/// What `ctl check --quiet` says about a file that it accepts.
fn warnings(manifest: &str) -> String {
    let report = check(&texts(&[manifest]), &world());
    assert!(report.is_applyable(), "{manifest}{:?}", report.keys);
    let marked = report.keys.iter().filter(|key| key.verdict == Support::Translated);
    marked.flat_map(|key| &key.said).map(|said| format!("{}\n", said.text)).collect()
}

#[track_caller]
fn warns(manifest: &str, want: &str) {
    assert!(warnings(manifest).contains(want), "{manifest}{}", warnings(manifest));
}

#[track_caller]
fn refuses(manifest: &str, want: &str) {
    let said = shown(&world().load(manifest).expect_err(manifest));
    assert!(said.contains(want) && !said.contains("`x-`"), "{manifest}{said}");
}

#[test]
fn a_misspelt_extension_gets_a_warning() {
    for key in ["x-wehrry", "x-WHERRY", "x-werry", "x-herry", "x-wherrys"] {
        let (keys, want) = (format!("{key}: {{standby: true}}"), "is ignored: did you mean `x-wherry`?");
        warns(&of_volume(&keys), want);
        warns(&of_service(&keys), want);
        warns(&(of_service("") + &keys), want);
        warns(&format!("jobs: {{j: {{image: a, triggers: {{manual: true}}, {keys}}}}}"), want);
    }
    for keys in ["x-wherry.backup.to: far", "x-wherry-backup: {}", "x-backup: {}"] {
        warns(&of_volume(keys), "`backup` belongs under a top-level volume's `x-wherry`");
    }
    warns(&(of_service("") + "x-wherry-otel: true"), "`otel` belongs under the top-level");
    warns(&of_backup("schedule: '@daily', x-keep: {last: 1}"), "write `keep`");
}

#[test]
fn a_misplaced_extension_is_told_its_place() {
    for (keys, want) in [
        ("deploy: {x-wherry: {scale: {max: 2}}}", "`scale` belongs under a service's `x-wherry`"),
        ("deploy: {update_config: {x-whery: {blue_green: {}}}}", "under a service's `x-wherry.update`"),
        ("volumes: [{type: volume, source: files, target: /f, x-wherry: {backup: {}}}]", "top-level volume's"),
        ("healthcheck: {test: x, x-wherry: {}}", "directly under a service"),
        ("x-wherry: {x-wherry: {drain: 1s}}", "`drain` belongs"),
        ("labels: [x-wherry.http.host=a.test]", "only a label"),
    ] {
        warns(&of_service(keys), want);
    }
}

#[test]
fn anchors_and_the_extensions_of_other_tools_get_no_warning() {
    let anchors = "x-wherry-standby: &s {standby: true}\nx-backup: {}\nx-cherry: {image: a}\nx-worker: {scale: 2}\n";
    assert_eq!(warnings(&format!("{anchors}{}", of_volume("x-wherry: *s, x-timeout: 1"))), "");
}

#[test]
fn a_hint_never_hides_one_of_our_keys() {
    refuses(&of_service("x-wherry: {standby: true}"), "belongs under a top-level volume's `x-wherry`");
    refuses(&of_service("http: {host: a.test}"), "belongs under a service's `x-wherry`");
    refuses(&of_service("sticky: true"), "indentation");
    refuses(&(of_service("") + "otel: true"), "belongs under the top-level `x-wherry`");
    refuses(&of_backup("schedule: '@daily', keep: {years: 1, n: 2}"), "are `daily`, `hourly`, `last`,");
    refuses("jobs: {j: {image: a, triggers: {manual: true, timezone: UTC}}}", "an entry of a job's");
}

#[test]
fn a_value_that_yaml_misreads_is_told_to_use_quotes() {
    for value in ["*/5 * * * *", "* * * * *", "*", "*.shop.test", "@weekly", "@every 1h", "%h", "`id`"] {
        for manifest in [format!("ä: {value}\n"), format!("a:\n  - {value}\n"), format!("a: {{b: [{value}]}}\n")] {
            refuses(&manifest, "put the value in quotes");
        }
    }
    refuses(&of_backup("schedule: 0 4 * * tue, fri"), "put that value in quotes");
    refuses("a: *defaults\n", "define the anchor");
}

#[test]
fn schedules_are_rewritten_only_if_a_server_could_not_read_them() {
    for (typed, sent) in [
        ("0  4 * * MON", "0  4 * * MON (UTC)"),
        ("@every 5 min", "@every 5 min (UTC)"),
        ("0 4 L * *", "0 4 L * * (UTC)"),
        ("0 4 * * tue, fri", "0 4 * * tue,fri (UTC)"),
        ("10 , 40 4\u{a0}* * *", "10,40 4 * * * (UTC)"),
        ("0 4 * sept Monday - Friday", "0 4 * sep Mon-Fri (UTC)"),
        ("TZ=Asia/Tokyo  @Daily", "@daily (Asia/Tokyo)"),
        ("@every 2 days", "@every 48h (UTC)"),
    ] {
        let job = format!("jobs: {{j: {{image: a, triggers: {{schedule: ['{typed}']}}}}}}");
        let both = of_backup(&format!("schedule: '{typed}', test: {{schedule: '{typed}'}}"));
        let spec = loaded(&(both + &job)).spec;
        assert_eq!(Vec::from_iter(spec.schedules().iter().map(|(_, _, cron)| cron.to_string())), [sent; 3]);
    }
    for typed in ["0 0 4, * * *", "0 4 * * monster", "0 4 * * möntag", "@every 1 month", "TZ=Mars @daily"] {
        assert!(read_cron(typed, "").is_err(), "{typed}");
    }
    refuses(&of_backup("schedule: CRON_TZ=Asia/Tokyo 0 4 * * *, timezone: UTC"), "remove one of them");
}

#[test]
fn six_fields_get_both_readings() {
    let want = "at minute 4 of every hour. To run it at 04:00 every day, write \"0 4 * * *\"";
    warns(&of_backup("schedule: 0 4 * * * *"), want);
    warns(&of_backup("schedule: 0 1 * * *, test: {schedule: 0 4 * * * *}"), want);
    warns("jobs: {j: {image: a, triggers: {schedule: [0 4 * * * *]}}}", want);
    assert_eq!(warnings(&of_backup("schedule: 0 4 * * *")), "");
}

#[test]
fn five_fields_for_ofelia_keep_their_meaning_and_get_both_readings() {
    let five = of_ofelia("0 30 4 * *");
    warns(
        &five,
        "ofelia 0.3 reads the seconds first, and runs it at 04:30 every day; for that, write \"0 30 4 * * *\"",
    );
    warns(&five, "will not run");
    let five = of_ofelia("TZ=Asia/Tokyo 0 0 4 * *");
    warns(&five, "at 00:00 on day 4 of every month; to confirm that, write \"CRON_TZ=Asia/Tokyo 0 0 0 4 * *\"");
    warns(&five, "at 04:00 every day; for that, write \"CRON_TZ=Asia/Tokyo 0 0 4 * * *\"");
    assert_eq!(loaded(&five).spec.schedules()[0].2.expression, "0 0 4 * *");
    for clear in ["0 0 4 * * *", "0 4 * * fri", "@daily"] {
        assert!(!warnings(&of_ofelia(clear)).contains("ofelia 0.3"), "{clear}");
    }
}

#[test]
fn job_exec_names_a_way_to_a_database() {
    warns(&of_ofelia("@daily"), "`-h 127.0.0.1`");
    warns(&of_ofelia("@daily").replace("image: a", "image: a, scale: 2"), "`-h app`");
}

#[test]
fn doubtful_routes_keep_their_meaning_and_say_it() {
    let route = |keys: &str| of_service(&format!("x-wherry: {{http: {{host: a.test, {keys}}}}}"));
    warns(&route("max_body: 0m"), "For no limit, remove the key");
    assert_eq!(service(&loaded(&route("max_body: 0")), "app").routes[0].middlewares, [Middleware::BodyLimit(0)]);
    warns(&route("redirect: 'http://b.test/'"), "remove the final `/`");
    for clear in ["max_body: 1", "redirect: 'http://b.test'", "redirect: 'http://b.test/new/'"] {
        assert_eq!(warnings(&route(clear)), "");
    }
}

#[test]
fn mount_options_may_lack_their_comma() {
    for (typed, meant) in [("roz", "ro,z"), ("rwZ", "rw,Z"), ("Zro", "ro,Z")] {
        assert_eq!(web(&format!("volumes: ['/a:/a:{typed}']")), web(&format!("volumes: ['/a:/a:{meant}']")));
        warns(&of_service(&format!("volumes: ['files:/a:{typed}']")), &format!("is read as `{meant}`"));
    }
}
