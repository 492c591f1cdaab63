//! Checks the history of one register for linearizability.
//!
//! Every write has a unique value and is told its version, and every other operation is told the version that it saw.
//! That leaves one possible order, so there is nothing to search: the order must agree with real time, and be a legal
//! run of a register.

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// In microseconds, before the first attempt and after the answer.
    pub called: u64,
    pub returned: u64,
    pub version: u64,
    pub kind: Kind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// With `expected`, a compare-and-set that succeeded.
    Write {
        value: String,
        expected: Option<u64>,
    },
    /// A compare-and-set that failed.
    Conflict {
        expected: u64,
    },
    Read {
        value: String,
    },
}

/// Returns the last write, with which the next history begins. A register starts empty, at version 0.
pub fn check(mut history: Vec<Operation>) -> Result<Option<Operation>, String> {
    history.sort_by_key(|op| (op.version, !matches!(op.kind, Kind::Write { .. }), op.called));
    let (mut version, mut content, mut write, mut latest) = (0, "", None, None::<&Operation>);
    for op in &history {
        if let Some(later) = latest.filter(|later| op.returned < later.called) {
            return Err(format!("stale read or lost write: {later:?} began after the end of {op:?}"));
        }
        latest = latest.filter(|latest| latest.called > op.called).or(Some(op));
        let is_legal = match &op.kind {
            Kind::Write { expected, .. } => op.version > version && expected.is_none_or(|expected| expected == version),
            Kind::Conflict { expected } => op.version == version && *expected != version,
            Kind::Read { value } => op.version == version && value == content,
        };
        if !is_legal {
            return Err(format!("{op:?} cannot follow {write:?}"));
        }
        if let Kind::Write { value, .. } = &op.kind {
            (version, content, write) = (op.version, value, Some(op));
        }
    }
    Ok(write.map(|op| Operation { kind: Kind::Write { value: content.to_owned(), expected: None }, ..op.clone() }))
}

/// The definition: some order of all operations respects real time, and is legal.
fn has_legal_order(left: &[Operation], version: u64, content: &str) -> bool {
    left.is_empty()
        || (0..left.len()).any(|first| {
            let mut rest = left.to_vec();
            let op = rest.remove(first);
            let (is_legal, next) = match &op.kind {
                Kind::Write { value, expected } => {
                    (op.version > version && expected.unwrap_or(version) == version, &**value)
                }
                Kind::Conflict { expected } => (op.version == version && *expected != version, content),
                Kind::Read { value } => ((op.version, &**value) == (version, content), content),
            };
            is_legal && rest.iter().all(|other| other.returned >= op.called) && has_legal_order(&rest, op.version, next)
        })
}

#[test]
fn the_checker_agrees_with_a_search_of_all_orders() {
    let (mut rng, mut legal) = (tests::sim::rng::Rng::new(1), 0);
    for _ in 0..20_000 {
        let random = |_| {
            let (called, version) = (rng.range(0, 6), rng.range(0, 3));
            let value = "v".repeat((version + u64::from(rng.chance(100))) as usize);
            let kind = match rng.range(0, 3) {
                0 => Kind::Read { value },
                1 => Kind::Conflict { expected: rng.range(0, 3) },
                _ => Kind::Write { value, expected: rng.chance(300).then(|| rng.range(0, 2)) },
            };
            Operation { called, returned: called + rng.range(0, 6), version, kind }
        };
        let history: Vec<Operation> = (0..4).map(random).collect();
        let is_legal = has_legal_order(&history, 0, "");
        assert_eq!(check(history.clone()).is_ok(), is_legal, "{history:#?}");
        legal += u32::from(is_legal);
    }
    assert!(legal > 200, "only {legal} legal histories were tried");
}
