//! Protobuf conversions for stored variables.

use crate::id::BlobDigest;
use crate::revision::Wall;
use crate::v1;
use crate::variable::{StoredValue, StoredVariable};

impl From<&StoredVariable> for v1::StoredVariable {
    fn from(variable: &StoredVariable) -> Self {
        let StoredVariable { value, env_files, changed_at } = variable;
        v1::StoredVariable {
            sealed: value.plain().is_none(),
            value: value.plain().unwrap_or_default().to_owned(),
            digest: value.digest().map(|digest| digest.0.clone()).unwrap_or_default(),
            is_empty: matches!(value, StoredValue::Sealed { is_empty: true, .. }),
            has_spaces: matches!(value, StoredValue::Sealed { has_spaces: true, .. }),
            env_files: env_files.iter().cloned().collect(),
            changed_at_unix_ms: changed_at.0,
        }
    }
}

impl From<v1::StoredVariable> for StoredVariable {
    fn from(wire: v1::StoredVariable) -> Self {
        let v1::StoredVariable { sealed, value, digest, is_empty, has_spaces, env_files, changed_at_unix_ms } = wire;
        let value = match sealed {
            false => StoredValue::Plain(value),
            true if digest.is_empty() => StoredValue::Lost,
            true => StoredValue::Sealed { digest: BlobDigest(digest), is_empty, has_spaces },
        };
        StoredVariable { value, env_files: env_files.into_iter().collect(), changed_at: Wall(changed_at_unix_ms) }
    }
}
