//! Every reason is told in some transcript, every example is named by some test.

use orchestrator::engine::Reason;
use orchestrator::engine::model::StopFirst;
use proto::id::{NodeId, TaskId};
use proto::spec::DependencyCondition;

use super::assert_none;
use super::source::tokens;
use super::tree::{File, files, is_test, root};

/// Reasons that no scenario shows, each with why not. Empty is how it should be.
const UNTOLD: &[(&str, &str)] = &[];

/// Stands where a reason tells a number or a name, so that the words around it can be looked for.
const BLANK: u64 = 0x77_7777;
/// The same in an id.
const BLANK_HEX: &str = "777777";

/// One of each reason, by the name of its variant.
fn reasons() -> Vec<(&'static str, Reason)> {
    let dependency = || format!("x{BLANK}").parse().expect("a service's name");
    let condition = DependencyCondition::Healthy;
    vec![
        ("SlotEmpty", Reason::SlotEmpty),
        ("SpecChanged", Reason::SpecChanged),
        ("SpecChangedStopFirst", Reason::SpecChangedStopFirst),
        ("Prepares", Reason::Prepares { because: StopFirst::HostPort { port: 53 } }),
        ("PredecessorStopped", Reason::PredecessorStopped),
        ("NewTaskFailed", Reason::NewTaskFailed),
        ("NotReadyInTime", Reason::NotReadyInTime { ms: 23_000 }),
        ("NotPlacedInTime", Reason::NotPlacedInTime { ms: 30_000 }),
        ("NoNodeNow", Reason::NoNodeNow),
        ("TooManyFailed", Reason::TooManyFailed { failed: 1, allowed: 0 }),
        ("OthersDone", Reason::OthersDone),
        ("AllDone", Reason::AllDone),
        ("PlacedDone", Reason::PlacedDone { without_node: 1 }),
        ("Superseded", Reason::Superseded { by: TaskId(BLANK) }),
        ("NeverReady", Reason::NeverReady),
        ("ScaledDown", Reason::ScaledDown { replicas: BLANK as u32 }),
        ("Misplaced", Reason::Misplaced { because: "no node has replica 3".to_owned() }),
        ("ServiceRemoved", Reason::ServiceRemoved),
        ("ServiceStopped", Reason::ServiceStopped),
        ("OneOffExpired", Reason::OneOffExpired),
        ("ProjectDeleted", Reason::ProjectDeleted),
        ("NodeLost", Reason::NodeLost { node: NodeId(BLANK) }),
        ("EngineDown", Reason::EngineDown { node: NodeId(BLANK) }),
        ("NodeCameBack", Reason::NodeCameBack { node: NodeId(BLANK) }),
        ("KeptFailing", Reason::KeptFailing { failures: BLANK as u32 }),
        ("LeaseExpired", Reason::LeaseExpired),
        ("HeardAgain", Reason::HeardAgain),
        ("ManySilent", Reason::ManySilent { silent: 2, nodes: 3 }),
        ("StillSilent", Reason::StillSilent),
        ("OthersAnswer", Reason::OthersAnswer),
        ("FenceExpired", Reason::FenceExpired { ms: 10_000 }),
        ("NodeDraining", Reason::NodeDraining { node: NodeId(BLANK) }),
        ("HostShuttingDown", Reason::HostShuttingDown { node: NodeId(BLANK) }),
        ("DiskFull", Reason::DiskFull { node: NodeId(BLANK) }),
        ("Rebalancing", Reason::Rebalancing),
        ("MoveFailed", Reason::MoveFailed),
        ("VolumeAbandoned", Reason::VolumeAbandoned),
        ("VolumeLocked", Reason::VolumeLocked),
        ("LockExpired", Reason::LockExpired),
        ("DeletionExpired", Reason::DeletionExpired),
        ("DependencyMet", Reason::DependencyMet { dependency: dependency(), condition }),
        ("DependencyAbsent", Reason::DependencyAbsent { dependency: dependency() }),
        ("NothingLeft", Reason::NothingLeft),
        ("Unreferenced", Reason::Unreferenced),
        ("StoppedBefore", Reason::StoppedBefore),
        ("NeverMade", Reason::NeverMade),
        ("ContainerGone", Reason::ContainerGone),
        ("Preempted", Reason::Preempted { by: "shop/web".parse().expect("a key") }),
        (
            "AffinityBroken",
            Reason::AffinityBroken {
                because: "the service must run on the same node as `web`, which does not run there".to_owned(),
            },
        ),
    ]
}

/// The variants of `pub enum NAME` in a text.
fn variants(text: &str, name: &str) -> Vec<String> {
    let tokens = tokens(text);
    let Some(start) = tokens.windows(2).position(|w| w[0].text == "enum" && w[1].text == name) else {
        return Vec::new();
    };
    let (mut depth, mut expects, mut variants) = (0, true, Vec::new());
    for token in &tokens[start + 2..] {
        match token.text.as_str() {
            "{" | "(" | "[" => depth += 1,
            "}" | ")" | "]" if depth == 1 => break,
            "}" | ")" | "]" => depth -= 1,
            "," if depth == 1 => expects = true,
            word if depth == 1 && expects && word.starts_with(char::is_uppercase) => {
                variants.push(word.to_owned());
                expects = false;
            }
            _ => {}
        }
    }
    variants
}

/// Does a line tell this, with anything where the blanks are?
fn tells(line: &str, told: &str) -> bool {
    let wanted: Vec<&str> = told.split_whitespace().collect();
    let is_blank = |word: &str| word.contains(&BLANK.to_string()) || word.contains(BLANK_HEX);
    // A change's own words may have a colon too.
    line.match_indices(": ").any(|(at, _)| {
        let said: Vec<&str> = line[at + 2..].split_whitespace().collect();
        said.len() == wanted.len() && wanted.iter().zip(&said).all(|(w, s)| w == s || is_blank(w))
    })
}

/// Reasons that no line tells and the list does not excuse, and excuses that are none.
fn untold(reasons: &[(&str, String)], lines: &[&str], excused: &[(&str, &str)]) -> Vec<String> {
    let is_told = |told: &str| lines.iter().any(|line| tells(line, told));
    let mut broken = Vec::new();
    for (name, told) in reasons {
        let excuse = excused.iter().any(|(n, _)| n == name);
        match (is_told(told), excuse) {
            (false, false) => broken.push(format!(
                "Reason::{name} (\"{told}\") is in no transcript: let a script of tests/scenarios meet it, or excuse it in UNTOLD"
            )),
            (true, true) => broken.push(format!("Reason::{name} is excused in UNTOLD and yet told: delete the excuse")),
            _ => {}
        }
    }
    broken
}

#[test]
fn every_reason_is_told_in_a_transcript() {
    let sources = files("reason.rs");
    let source =
        sources.iter().find(|f| f.path == "orchestrator/engine/src/reason.rs").expect("the file of the reasons");
    let reasons = reasons();
    let named: Vec<&str> = reasons.iter().map(|(name, _)| *name).collect();
    assert_eq!(variants(&source.text, "Reason"), named, "add the new reason to `reasons()` of this test");
    let transcripts = files(".expected");
    let lines: Vec<&str> = transcripts.iter().flat_map(|f| f.text.lines()).collect();
    let told: Vec<(&str, String)> = reasons.iter().map(|(name, reason)| (*name, reason.to_string())).collect();
    assert_none(&untold(&told, &lines, UNTOLD));
}

/// Manifests of `examples/` whose path no test names.
fn unnamed(manifests: &[File], tests: &[File]) -> Vec<String> {
    let is_named = |path: &str| tests.iter().any(|t| t.text.contains(path));
    let unnamed = manifests.iter().filter(|m| !is_named(&m.path));
    unnamed.map(|m| format!("{}: no test names it: add it to tests/tests/manifests.rs at least", m.path)).collect()
}

#[test]
fn every_example_is_named_by_a_test() {
    let manifests: Vec<File> = files("compose.yaml").into_iter().filter(|f| f.path.starts_with("examples/")).collect();
    assert!(manifests.len() >= 3, "only {} examples were found", manifests.len());
    let tests: Vec<File> = files(".rs").into_iter().filter(|f| is_test(&f.path)).collect();
    assert_none(&unnamed(&manifests, &tests));
}

/// What a page's commands of cargo and make name and is not there.
fn absent(page: &str, is_there: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let mut absent = Vec::new();
    for command in page.split('`').skip(1).step_by(2).chain(page.lines().filter(|line| line.starts_with("    "))) {
        let words: Vec<&str> = command.split_whitespace().collect();
        let named = words.windows(2).filter(|pair| ["-p", "--test", "--bin", "make"].contains(&pair[0]));
        let broken = named.filter(|pair| !is_there(pair[0], pair[1]));
        absent.extend(broken.map(|pair| format!("CONTRIBUTING.md: `{}`: there is no such thing", pair.join(" "))));
    }
    absent
}

#[test]
fn every_command_of_contributing_names_what_is_there() {
    let read = |path: &str| std::fs::read_to_string(root().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"));
    let (makefile, manifests) = (read("Makefile") + &read("tests/long-runs.mk"), files("Cargo.toml"));
    let sources = files(".rs");
    let is_source = |endings: [String; 2]| sources.iter().any(|f| endings.iter().any(|e| f.path.ends_with(e.as_str())));
    let is_there = |kind: &str, name: &str| match kind {
        "-p" => manifests.iter().any(|m| m.text.contains(&format!("\nname = \"{name}\""))),
        "--test" => is_source([format!("/tests/{name}.rs"), format!("/tests/{name}/main.rs")]),
        "--bin" => is_source([format!("/src/bin/{name}.rs"), format!("/src/bin/{name}/main.rs")]),
        _ => name.contains('=') || makefile.contains(&format!("\n{name}:")),
    };
    assert!(absent("`cargo test -p tests --test nowhere`", is_there).len() == 1);
    assert_none(&absent(&read("CONTRIBUTING.md"), is_there));
}

// === The rules, each broken once ===

#[test]
fn an_untold_reason_is_noticed() {
    let text = "/// A.\npub enum Reason {\n  /// B.\n  One,\n  #[serde(rename = \"x\")]\n  Two { by: TaskId, of: Vec<Id> },\n  Three(Node),\n}\nenum Other { Four }";
    assert_eq!(variants(text, "Reason"), ["One", "Two", "Three"]);
    let reasons = [("One", "a replica is missing".to_owned()), ("Two", "scaled down to 7829367".to_owned())];
    assert_eq!(BLANK, 7_829_367);
    let lines = ["stop t1: scaled down to 3", "create a on n: a replica is missing"];
    assert_eq!(untold(&reasons, &lines, &[]), [""; 0]);
    assert_eq!(untold(&reasons, &lines[..1], &[]).len(), 1);
    assert_eq!(untold(&reasons, &lines[..1], &[("One", "because")]), [""; 0]);
    assert_eq!(untold(&reasons, &lines, &[("One", "because")]).len(), 1);
    assert_eq!(untold(&reasons, &["stop t1: scaled up to 3"], &[]).len(), 2);
}

#[test]
fn an_unnamed_example_is_noticed() {
    let file = |path: &str, text: &str| File { path: path.to_owned(), text: text.to_owned() };
    let manifests = [file("examples/a/compose.yaml", ""), file("examples/b/compose.yaml", "")];
    let tests = [file("tests/tests/x.rs", "\"examples/a/compose.yaml\"")];
    let broken = unnamed(&manifests, &tests);
    assert!(broken.len() == 1 && broken[0].starts_with("examples/b/compose.yaml: "), "{broken:?}");
}
