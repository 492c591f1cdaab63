//! `Debug` implementations that omit the keys from messages that carry them.

use crate::v1::{
    AwsSigning, EnrolResponse, FetchSealingKeyResponse, Login, MirrorListener, NewVariable, OpenIdProvider,
    PutChannelRequest, PutExportRequest, PutSecretRequest, Repository, SealVariableRequest,
};
use std::fmt::{Debug, Formatter, Result};

impl Debug for EnrolResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("EnrolResponse").field("subject", &self.subject).finish_non_exhaustive()
    }
}

impl Debug for FetchSealingKeyResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("FetchSealingKeyResponse").finish_non_exhaustive()
    }
}

impl Debug for Login {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("Login").field("registry", &self.registry).finish_non_exhaustive()
    }
}

impl Debug for MirrorListener {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("MirrorListener").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Debug for OpenIdProvider {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("OpenIdProvider").field("issuer", &self.issuer).finish_non_exhaustive()
    }
}

impl Debug for Repository {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("Repository").finish_non_exhaustive()
    }
}

impl Debug for PutChannelRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("PutChannelRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Debug for PutExportRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("PutExportRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Debug for AwsSigning {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("AwsSigning").field("region", &self.region).finish_non_exhaustive()
    }
}

impl Debug for PutSecretRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("PutSecretRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Debug for NewVariable {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("NewVariable").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Debug for SealVariableRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("SealVariableRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_is_shown() {
        let key = vec![173_u8; 32];
        let enrolled = EnrolResponse {
            subject: "server/1".to_owned(),
            sealing_key: key.clone(),
            more_sealing_keys: vec![key.clone()],
            ..EnrolResponse::default()
        };
        let shown = format!("{enrolled:?} {:?}", FetchSealingKeyResponse { key });
        assert!(shown.contains("server/1") && !shown.contains("173"), "{shown}");
    }
}
