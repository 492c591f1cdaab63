//! `Debug` implementations that omit the keys from messages that carry them.

use std::fmt::{Debug, Formatter, Result};

macro_rules! show_only {
    ($($message:ident { $($field:ident)? })+) => {$(
        impl Debug for crate::v1::$message {
            fn fmt(&self, f: &mut Formatter<'_>) -> Result {
                f.debug_struct(stringify!($message))$(.field(stringify!($field), &self.$field))?.finish_non_exhaustive()
            }
        }
    )+};
}

show_only! {
    AwsSigning { region }
    DeployStep { commit }
    EnrolResponse { subject }
    FetchSealingKeyResponse {}
    GetBuildSecretsResponse {}
    GitRemote { url }
    InspectSourceRequest { project }
    Login { registry }
    MirrorListener { address }
    MissingVariable { name }
    NewVariable { name }
    NotifySourceRequest { project }
    OpenIdProvider { issuer }
    PutChannelRequest { name }
    PutExportRequest { name }
    PutSecretRequest { name }
    PutSourceRequest { project }
    PutSourceResponse { source }
    Repository {}
    SealVariableRequest { name }
    SourceResult { problem }
}

#[cfg(test)]
mod tests {
    use crate::v1::{EnrolResponse, FetchSealingKeyResponse};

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
