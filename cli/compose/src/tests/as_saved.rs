//! Files as editors, web pages and chats leave them: the same project comes out, or the cause is named with its line.

use super::{NoticeKind, noticed, notices, shown, world};

const PLAIN: &str = "services:\n  web:\n    image: \"nginx:1.27\"\n    restart: always\n    command: [\"sh\", \"-c\", \"echo Zoë\"]\n    env_file: web.env\n";

#[test]
fn the_same_comes_out() {
    let plain = world().load(PLAIN).expect("it is accepted");
    let utf16 = |text: &str| [vec![0xff, 0xfe], text.encode_utf16().flat_map(u16::to_le_bytes).collect()].concat();
    for (what, bytes) in [
        ("UTF-16", utf16(PLAIN)),
        ("a byte-order mark", [b"\xef\xbb\xbf", PLAIN.as_bytes()].concat()),
        ("Windows line endings", PLAIN.replace('\n', "\r\n").into()),
        ("line ends of old Macs", PLAIN.replace('\n', "\r").into()),
        ("no-break spaces", PLAIN.replace(": ", ":\u{a0}").replace("    ", " \u{a0} \u{a0}").into()),
        ("turned quotes", PLAIN.replace(" \"", " “").replace("[\"", "[“").replace('"', "”").into()),
        ("fences", format!("```yaml\n{PLAIN}```\n").into()),
        ("a chat's answer", format!("Here is your file:\n\n```yaml\n{PLAIN}```\n\nTell me if you need more.\n").into()),
        ("the merge tag", PLAIN.replace("  web:\n", "  web:\n    !!merge <<: {}\n").into()),
    ] {
        let loaded = world().load(bytes).unwrap_or_else(|problems| panic!("{what}: {}", shown(&problems)));
        assert_eq!(loaded.spec, plain.spec, "{what}");
    }
    for bytes in [utf16("COLOR=red\r\nSIZE=1\r\n"), "```\nCOLOR=“red”\nSIZE\u{a0}=\u{a0}1\n```\n".into()] {
        let loaded = world().file("web.env", bytes).load(PLAIN).expect("it is accepted");
        assert_eq!(loaded.spec, plain.spec);
    }
}

#[test]
fn what_cannot_be_known_is_named_with_its_line() {
    for (bytes, want) in [
        (PLAIN.replace('ë', "\u{1}").into_bytes(), "compose.yaml:5:35: the control character U+0001"),
        (b"services:\n  web:\n    image: caf\xe9\n".to_vec(), "compose.yaml:3:15: the byte 0xe9 is not UTF-8 text"),
        (b"s\0e\0r\0v\0".to_vec(), "compose.yaml:1:1: the file is encoded as UTF-16 without a byte-order mark"),
        (b"```\na: 1\n```\nor\n```\na: 2\n```".to_vec(), "compose.yaml:1:1: the file has more than one ```"),
        (
            "services:\n  web:\n    image: \"nginx”\n".into(),
            "compose.yaml:3:12: this is not valid YAML: a quote is not closed",
        ),
    ] {
        let said = shown(&world().load(bytes).expect_err(want));
        assert!(said.starts_with(want), "want {want}, got {said}");
    }
    let said = shown(&world().load("services:\n  web:\n    image: \"nginx”\n").expect_err("it is not closed"));
    assert!(said.contains("an editor turned a quote on line 3 into ”"), "{said}");
    let said = shown(&world().file("web.env", b"A=1\nB=caf\xe9\n".to_vec()).load(PLAIN).expect_err("not UTF-8"));
    assert!(said.starts_with("web.env:2:6: the byte 0xe9 is not UTF-8 text"), "{said}");
}

#[test]
fn what_is_changed_is_said_once() {
    let text = "services:\n  web:\n    image: a\n    restart: always\n    labels: {a: “x”, b: “y”}\n";
    let loaded = world().load(text).expect("it is accepted");
    assert_eq!(notices(&loaded).lines().count(), 1, "{}", notices(&loaded));
    assert!(matches!(noticed(&loaded, NoticeKind::Typography)[..], [one] if (one.line, one.col) == (5, 17)));
}
