//! Protobuf conversions for the source of a release.

use super::ConvertError;
use crate::release_source::{ReleaseSource, is_commit};
use crate::v1;

impl From<&ReleaseSource> for v1::ReleaseSource {
    fn from(source: &ReleaseSource) -> Self {
        let ReleaseSource { commit, branch, subject, dirty, message } = source.clone();
        v1::ReleaseSource { commit, branch, subject, dirty, message, summary: source.to_string() }
    }
}

impl TryFrom<v1::ReleaseSource> for ReleaseSource {
    type Error = ConvertError;

    fn try_from(wire: v1::ReleaseSource) -> Result<Self, ConvertError> {
        let v1::ReleaseSource { commit, branch, subject, dirty, message, summary: _ } = wire;
        if !is_commit(&commit) && [&commit, &branch, &subject].iter().any(|text| !text.is_empty()) {
            return Err(ConvertError::new("must have 7 to 64 hexadecimal digits").under("commit"));
        }
        Ok(ReleaseSource { commit, branch, subject, dirty, message }.bounded())
    }
}
