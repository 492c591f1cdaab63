//! An nftables table as data: the script that loads it, the script from one version to the next, and whether the kernel
//! holds it. Scripts run through the `nft` program, each as one transaction; changes of elements alone go through
//! `set_elements`. What the rules mean is in `ruleset`.

use std::collections::BTreeMap;
use std::io::{self, Seek, Write};
use std::process::Command;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use netlink_packet_netfilter::nftables::{GenAttribute, GenMessage, NfTablesMessage};
use netlink_packet_netfilter::{NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily};
use proto::digest::short_hash;
use rustix::fs::MemfdFlags;
use serde_json::Value;

use super::netlink;
use super::set_elements::{self, CHANGES_MAX, ElementChange};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Table {
    /// Family and name, such as `inet wherry_10_210_0_0`.
    pub name: String,
    sets: BTreeMap<String, Set>,
    chains: BTreeMap<String, Chain>,
    /// Conntrack timeouts by name. They never change, and go with the table.
    pub(super) timeouts: BTreeMap<&'static str, &'static str>,
}

/// A set or a map; the values of a set are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Set {
    kind: &'static str,
    elements: Elements,
}

/// Versions share what they have in common, so comparing two costs only what differs.
pub(super) type Elements = OrdMap<String, String>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Chain {
    /// Type, hook and priority of a base chain.
    hook: Option<&'static str>,
    rules: Vec<String>,
}

// === impl Table ===

impl Table {
    pub(super) fn new(name: String) -> Table {
        Table { name, ..Table::default() }
    }

    pub(super) fn set<T: ToString>(&mut self, name: &str, kind: &'static str, keys: impl IntoIterator<Item = T>) {
        self.map(name, kind, keys.into_iter().map(|key| (key.to_string(), String::new())));
    }

    pub(super) fn map(&mut self, name: &str, kind: &'static str, pairs: impl IntoIterator<Item = (String, String)>) {
        self.elements(name, kind, pairs.into_iter().collect());
    }

    pub(super) fn elements(&mut self, name: &str, kind: &'static str, elements: Elements) {
        self.sets.insert(name.to_owned(), Set { kind, elements });
    }

    pub(super) fn has_set(&self, name: &str) -> bool {
        self.sets.contains_key(name)
    }

    /// `rules` has one rule a line.
    pub(super) fn chain(&mut self, name: &str, hook: Option<&'static str>, rules: &str) {
        let rules = rules.lines().map(str::trim).filter(|rule| !rule.is_empty()).map(str::to_owned).collect();
        self.chains.insert(name.to_owned(), Chain { hook, rules });
    }

    pub(super) fn prepend(&mut self, chain: &str, rule: &str) {
        self.chains.entry(chain.to_owned()).or_default().rules.insert(0, rule.to_owned());
    }

    /// The script that replaces whatever the kernel has under this name.
    pub fn load(&self) -> String {
        format!("{}add table {}\n{}", removal(&self.name), self.name, self.changes_since(&Table::default()))
    }

    /// The script from `old` to this table; empty if they are equal. Objects are added before, and deleted after, the
    /// rules and elements that refer to them.
    pub fn changes_since(&self, old: &Table) -> String {
        let (table, mut script) = (&self.name, String::new());
        for (name, policy) in self.timeouts.iter().filter(|(name, _)| !old.timeouts.contains_key(*name)) {
            script += &format!("add ct timeout {table} {name} {{ {policy} }}\n");
        }
        for (name, set) in self.sets.iter().filter(|(name, _)| !old.sets.contains_key(*name)) {
            script += &format!("add {} {table} {name} {{ type {}; }}\n", set.keyword(), set.kind);
        }
        for (name, chain) in self.chains.iter().filter(|(name, _)| !old.chains.contains_key(*name)) {
            let hook = chain.hook.map(|hook| format!(" {{ type {hook}; }}")).unwrap_or_default();
            script += &format!("add chain {table} {name}{hook}\n");
        }
        for (name, _) in old.chains.iter().filter(|(name, chain)| self.chains.get(*name) != Some(chain)) {
            script += &format!("flush chain {table} {name}\n");
        }
        for (name, chain) in self.chains.iter().filter(|(name, chain)| old.chains.get(*name) != Some(chain)) {
            for rule in &chain.rules {
                // The kernel lists a rule in other words than it was given: the comment is how it is recognised.
                script += &format!("add rule {table} {name} {rule} comment \"{}\"\n", short_hash(rule));
            }
        }
        let empty = Set::default();
        for (name, set) in &self.sets {
            let [deleted, added] = set.changes_since(old.sets.get(name).unwrap_or(&empty));
            for (verb, elements) in [("delete", deleted), ("add", added)] {
                if !elements.is_empty() {
                    script += &format!("{verb} element {table} {name} {{ {} }}\n", elements.join(", "));
                }
            }
        }
        for name in old.chains.keys().filter(|name| !self.chains.contains_key(*name)) {
            script += &format!("delete chain {table} {name}\n");
        }
        for (name, set) in old.sets.iter().filter(|(name, _)| !self.sets.contains_key(*name)) {
            script += &format!("delete {} {table} {name}\n", set.keyword());
        }
        script
    }

    fn differs_only_in_elements(&self, old: &Table) -> bool {
        self.chains == old.chains && self.timeouts == old.timeouts && self.sets.keys().eq(old.sets.keys())
    }

    /// For tables with the same sets.
    pub(super) fn element_changes<'a>(&'a self, old: &'a Table) -> impl Iterator<Item = ElementChange<'a>> {
        self.sets.iter().zip(old.sets.values()).flat_map(move |((name, set), old)| {
            let [deleted, added] = set.changes_since(old);
            let all = deleted.into_iter().map(|key| (key, false)).chain(added.into_iter().map(|pair| (pair, true)));
            all.map(move |(element, is_added)| ElementChange {
                table: &self.name,
                set: name,
                kind: set.kind,
                element,
                is_added,
            })
        })
    }

    /// Whether the kernel holds exactly these rules and elements.
    pub fn is_loaded(&self) -> bool {
        let listing = nft(&["--json", "list", "table", &self.name], "");
        listing.ok().and_then(|json| serde_json::from_slice(&json).ok()).is_some_and(|json| self.matches(&json))
    }

    fn matches(&self, listing: &Value) -> bool {
        let mut rules: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut sets: BTreeMap<String, Elements> = BTreeMap::new();
        for object in items(&listing["nftables"]) {
            if let Some(rule) = object.get("rule") {
                rules.entry(text(&rule["chain"])).or_default().push(text(&rule["comment"]));
            } else if let Some(set) = object.get("set") {
                sets.insert(text(&set["name"]), items(&set["elem"]).map(|key| (text(key), String::new())).collect());
            } else if let Some(map) = object.get("map") {
                sets.insert(text(&map["name"]), items(&map["elem"]).map(|e| (text(&e[0]), text(&e[1]))).collect());
            } else if object["chain"]["policy"] == "drop" {
                return false;
            }
        }
        let hashes = |(name, chain): (&String, &Chain)| (name.clone(), chain.rules.iter().map(short_hash).collect());
        rules.into_iter().eq(self.chains.iter().filter(|(_, chain)| !chain.rules.is_empty()).map(hashes))
            && sets.iter().eq(self.sets.iter().map(|(name, set)| (name, &set.elements)))
    }
}

impl Set {
    fn keyword(&self) -> &'static str {
        if self.kind.contains(':') { "map" } else { "set" }
    }

    /// The keys to delete, and the elements to add.
    fn changes_since(&self, old: &Set) -> [Vec<String>; 2] {
        let (mut deleted, mut added) = (Vec::new(), Vec::new());
        for change in old.elements.diff(&self.elements) {
            if let DiffItem::Remove(key, _) | DiffItem::Update { old: (key, _), .. } = change {
                deleted.push(key.clone());
            }
            if let DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } = change {
                added.push(if value.is_empty() { key.clone() } else { format!("{key} : {value}") });
            }
        }
        [deleted, added]
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// A value of nft's JSON as it is written in a script.
fn text(value: &Value) -> String {
    match value.as_object().and_then(|object| object.iter().next()) {
        Some((kind, parts)) if kind == "concat" => items(parts).map(text).collect::<Vec<_>>().join(" . "),
        Some((verdict, Value::Null)) => verdict.clone(),
        Some((verdict, jump)) => format!("{verdict} {}", text(&jump["target"])),
        None => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    }
}

/// The script that deletes a table, whether or not it exists.
pub(super) fn removal(table: &str) -> String {
    format!("add table {table}\ndelete table {table}\n")
}

/// Brings the kernel from the `old` tables to the `new` ones in one transaction. Returns whether they differ.
pub fn update(new: &[Table], old: &[Table]) -> io::Result<bool> {
    let pairs = || new.iter().zip(old);
    if pairs().all(|(new, old)| new.differs_only_in_elements(old)) {
        let changes: Vec<_> = pairs().flat_map(|(new, old)| new.element_changes(old)).collect();
        match changes.len() {
            0 => return Ok(false),
            1..=CHANGES_MAX => return set_elements::commit(&changes).map(|()| true),
            _ => {}
        }
    }
    run(&update_script(new, old)).map(|()| true)
}

/// The script from the `old` tables to the `new` ones.
pub fn update_script(new: &[Table], old: &[Table]) -> String {
    new.iter().zip(old).map(|(new, old)| new.changes_since(old)).collect()
}

/// Loads the tables that the kernel does not hold as they are. Returns whether there were any.
pub fn load(tables: &[Table]) -> io::Result<bool> {
    let script: String = tables.iter().filter(|table| !table.is_loaded()).map(Table::load).collect();
    if script.is_empty() { Ok(false) } else { run(&script).map(|()| true) }
}

pub fn run(script: &str) -> io::Result<()> {
    nft(&["--file", "-"], script).map(drop)
}

/// Lets the kernel validate a script without committing it.
pub(super) fn dry_run(script: &str) -> io::Result<()> {
    nft(&["--check", "--file", "-"], script).map(drop)
}

fn nft(arguments: &[&str], script: &str) -> io::Result<Vec<u8>> {
    // A file, not a pipe: if this process is killed, nft must not commit the half that it has read.
    let mut input = std::fs::File::from(rustix::fs::memfd_create("ruleset", MemfdFlags::CLOEXEC)?);
    input.write_all(script.as_bytes())?;
    input.rewind()?;
    let packaged = ["/usr/sbin/nft", "/sbin/nft"].into_iter().find(|path| std::path::Path::new(path).exists());
    let output = Command::new(packaged.unwrap_or("nft")).args(arguments).stdin(input).output()?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let said = String::from_utf8_lossy(&output.stderr);
    let first: String = said.lines().take(2).collect::<Vec<_>>().join(": ").chars().take(300).collect();
    Err(io::Error::other(format!("nft: {first}")))
}

/// A number that the kernel raises with each transaction, whoever commits it.
pub(super) fn generation() -> io::Result<u32> {
    let header = NetfilterHeader::new(NetfilterProtoFamily::Unspec, 0, 0);
    let query = NetfilterMessage::new(header, NfTablesMessage::GetGen(GenMessage { attributes: Vec::new() }));
    let id = |reply: NetfilterMessage| {
        let NetfilterMessageInner::NfTables(NfTablesMessage::NewGen(reply)) = reply.inner else { return None };
        reply.attributes.iter().find_map(|a| if let GenAttribute::Id(id) = a { Some(*id) } else { None })
    };
    let replies = netlink::request(Some(rustix::net::netlink::NETFILTER), query, 0)?;
    replies
        .into_iter()
        .find_map(id)
        .ok_or_else(|| io::Error::other("the kernel gave an incomplete answer to an nftables query"))
}
