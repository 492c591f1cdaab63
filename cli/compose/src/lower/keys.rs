//! Compose keys that Wherry does not support yet, each with a hint on what to do instead.
//!
//! A test checks these tables against the Compose schema. Used by `Fields::finish` and `schema`.

/// Unsupported keys of one Compose map, as (key, hint).
pub type NotYet = &'static [(&'static str, &'static str)];

const MODELS: &str = "models need Docker Desktop, which nodes do not have: run the model as a separate service, such \
     as `ollama/ollama`, and pass that service's name in `environment`";

pub const TOP: NotYet = &[("models", MODELS)];

pub const SERVICE: NotYet = &[
    ("credential_spec", "this key applies only to Windows containers: remove it"),
    ("isolation", "this key applies only to Windows containers: remove it"),
    ("models", MODELS),
    (
        "provider",
        "this key needs a Compose plugin, which nodes do not have: run the service as an ordinary container \
         instead",
    ),
];

pub const BUILD: NotYet = &[("isolation", "this key applies only to Windows containers: remove it")];

pub const DEPLOY: NotYet = &[];

/// Unsupported keys in `deploy.resources.limits`.
pub const LIMITS: NotYet = &[];

/// Unsupported keys in `deploy.resources.reservations`.
pub const RESERVATIONS: NotYet = &[(
    "generic_resources",
    "only CPUs and memory can be reserved: label the nodes that have this resource (`ctl node label`), \
     and use the label in `deploy.placement.constraints`",
)];

/// Unsupported keys in the long form of `depends_on`.
pub const DEPENDENCY: NotYet = &[];

/// Unsupported keys in the long form of a service's `networks`.
pub const SERVICE_NETWORK: NotYet = &[];

/// Unsupported keys in the long form of a service's `volumes`.
pub const MOUNT: NotYet = &[];
/// Unsupported keys in a mount's `bind`.
pub const MOUNT_BIND: NotYet = &[("recursive", "remove this key")];
/// Unsupported keys in a mount's `volume`.
pub const MOUNT_VOLUME: NotYet = &[];

/// Unsupported keys in a step of `pre_start`.
pub const PRE_START: NotYet = &[];

/// Unsupported keys in a top-level volume.
pub const VOLUME: NotYet = &[];
/// Unsupported keys in a top-level network.
pub const NETWORK: NotYet = &[];
/// Unsupported keys in a top-level config.
pub const CONFIG: NotYet = &[("template_driver", "provide the final content instead of a template")];
/// Unsupported keys in a top-level secret.
pub const SECRET: NotYet = &[
    ("driver", "use `file` or `environment` instead"),
    ("driver_opts", "use `file` or `environment` instead"),
    ("template_driver", "provide the final content instead of a template"),
];

/// Unsupported keys in a service's `x-wherry`.
pub const X_WHERRY: NotYet = &[("fence_lease", "rename this key to `lost_after`")];
/// Unsupported keys in `x-wherry.health`.
pub const HEALTH: NotYet = &[("exec", "use the standard Compose `healthcheck` key instead")];
/// Unsupported keys in `x-wherry.scale`.
pub const SCALE: NotYet =
    &[("memory", "scale by `cpu`, `requests` or `metric` instead: adding replicas rarely reduces memory usage")];
/// Unsupported keys in a job's `x-wherry`.
pub const JOB_X_WHERRY: NotYet = &[(
    "auto_update",
    "remove this key: nothing would notice a job's broken image and roll it back. A job is updated together with a \
     service that has the same image",
)];
