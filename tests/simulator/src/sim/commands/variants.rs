//! The variants of `Command` and of the enums within it, as serde lists them, and those of a command that took effect.

use orchestrator::engine::command::{Enrolling, VolumeAction};
use orchestrator::engine::model::console::{ConsoleChange, SignInProof};
use orchestrator::engine::model::copies::{CopyChange, CopyKind, SwitchCause};
use orchestrator::engine::model::deleted::SetAsideChange;
use orchestrator::engine::model::export::ExportChange;
use orchestrator::engine::model::gateway::GatewayChange;
use orchestrator::engine::model::images::ImageChange;
use orchestrator::engine::model::job::JobStep;
use orchestrator::engine::model::preview::PreviewChange;
use orchestrator::engine::model::source::{Ending, SourceChange};
use orchestrator::engine::model::sync::SyncStep;
use orchestrator::engine::model::wal::WalChange;
use orchestrator::engine::model::{
    AlertChange, AlertStep, ArtifactChange, CanaryStep, ErrorStep, Grant, Grantee, LifecycleAction, LoadStep,
    RecoveryStep, SealedPart, SettingsChange,
};
use orchestrator::engine::plan::Change;
use orchestrator::engine::{Command, Outcome, State, Steer};
use serde::de::value::Error;
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor};
use serde::ser::{Impossible, Serialize, Serializer};
use std::fmt;

use crate::sim::seen::Kind;

/// The name of an enum, and that of one variant in the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Variant(pub &'static str, pub &'static str);

/// No variant, but it too must happen in some seed: a project gets the name of a deleted one.
pub(super) const RECREATED: Variant = Variant("Project", "recreated");

impl fmt::Debug for Variant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}::{}", self.0, self.1)
    }
}

impl Kind for Variant {
    fn all() -> impl Iterator<Item = Variant> {
        let enums = [
            all_of::<Command>,
            all_of::<AlertChange>,
            all_of::<AlertStep>,
            all_of::<ArtifactChange>,
            all_of::<CanaryStep>,
            all_of::<Change>,
            all_of::<ConsoleChange>,
            all_of::<CopyChange>,
            all_of::<CopyKind>,
            all_of::<Ending>,
            all_of::<Enrolling>,
            all_of::<ErrorStep>,
            all_of::<ExportChange>,
            all_of::<GatewayChange>,
            all_of::<Grant>,
            all_of::<Grantee>,
            all_of::<ImageChange>,
            all_of::<JobStep>,
            all_of::<LifecycleAction>,
            all_of::<LoadStep>,
            all_of::<PreviewChange>,
            all_of::<RecoveryStep>,
            all_of::<SealedPart>,
            all_of::<SetAsideChange>,
            all_of::<SettingsChange>,
            all_of::<SignInProof>,
            all_of::<SourceChange>,
            all_of::<Steer>,
            all_of::<SwitchCause>,
            all_of::<SyncStep>,
            all_of::<VolumeAction>,
            all_of::<WalChange>,
        ];
        enums.into_iter().flat_map(|list| list()).chain([RECREATED])
    }
}

/// Empty if the command was refused, or changed nothing.
pub(super) fn effective(before: &State, command: &Command, outcome: &Outcome, after: &State) -> Vec<Variant> {
    let has_effect = match outcome {
        Outcome::Rejected(_) => false,
        Outcome::Done { changed, .. } | Outcome::Project { changed, .. } => {
            *changed || matches!(command, Command::NoteAccess { .. })
        }
        _ => true,
    };
    let mut found = vec![of(command)];
    match command {
        _ if !has_effect => found.clear(),
        Command::ApplyPlan { plan } => {
            let Outcome::Plan { rejected, .. } = outcome else { return found };
            let made = (0..).zip(&plan.changes).filter(|(index, _)| rejected.iter().all(|(other, _)| other != index));
            found.extend(made.map(|(_, planned)| of(&planned.change)));
        }
        // The outcome of steps does not say which of them were ignored.
        Command::StepJobs { steps } => {
            found.extend(steps.iter().filter(|(key, _)| before.job(key) != after.job(key)).map(|(_, step)| of(step)));
        }
        Command::StepLoad { steps } => {
            let has_changed = |key: &proto::id::ServiceKey| {
                before.service(key) != after.service(key)
                    || before.alerts().incidents.get(key) != after.alerts().incidents.get(key)
                    || before.alerts().calls.get(key) != after.alerts().calls.get(key)
            };
            for (_, step) in steps.iter().filter(|(key, _)| has_changed(key)) {
                found.push(of(step));
                match step {
                    LoadStep::Canary { step, .. } => found.push(of(step)),
                    LoadStep::Errors(step) => found.push(of(step)),
                    LoadStep::Scale { .. } | LoadStep::Limit(_) | LoadStep::Calls(_) => {}
                }
            }
        }
        Command::ChangeAlerts { change } => {
            found.push(of(change));
            if let AlertChange::Track(steps) = change {
                let differs = |key: &String| before.alerts().tracked.get(key) != after.alerts().tracked.get(key);
                found.extend(steps.iter().filter(|(key, _)| differs(key)).map(|(_, step)| of(step)));
            }
        }
        _ => found.extend(within(command)),
    }
    found
}

fn within(command: &Command) -> Vec<Variant> {
    match command {
        Command::ChangeLifecycle { action, .. } => vec![of(action)],
        Command::SteerRollout { how, .. } => vec![of(how)],
        Command::PutToken { token } => vec![of(&token.grant)],
        Command::Enrol { who, .. } => vec![of(who)],
        Command::Reseal { part, .. } => vec![of(part)],
        Command::ChangeGateway { change } => vec![of(change)],
        Command::Recover { step } => vec![of(step)],
        Command::ChangeVolume { action, .. } => vec![of(action)],
        Command::GrantVolume { grantee, .. } => vec![of(grantee)],
        Command::ChangeArtifact { change, .. } => vec![of(change)],
        Command::ChangeSettings { change, .. } => vec![of(change)],
        Command::ChangeExport { change, .. } => vec![of(change)],
        Command::ChangeSetAside { change } => vec![of(change)],
        Command::ChangeImages { change } => vec![of(change)],
        Command::ChangePreview { change, .. } => vec![of(change)],
        Command::ChangeSource { change, .. } => match &**change {
            SourceChange::End { ending, .. } => vec![of(change), of(ending)],
            _ => vec![of(change)],
        },
        Command::ChangeCopies { change } => match &**change {
            CopyChange::Copied { kind, .. } => vec![of(change), of(kind)],
            CopyChange::Sync { step, .. } => vec![of(change), of(step)],
            CopyChange::Wal { change: step, .. } => vec![of(change), of(step)],
            CopyChange::Switch { cause, .. } => vec![of(change), of(cause)],
            _ => vec![of(change)],
        },
        Command::ChangeConsole { change } => match &**change {
            ConsoleChange::CreateLink(link) => vec![of(change), of(&link.grant)],
            ConsoleChange::SignIn { session, proof } => vec![of(change), of(&session.grant), of(proof)],
            _ => vec![of(change)],
        },
        _ => Vec::new(),
    }
}

fn all_of<T: DeserializeOwned>() -> Vec<Variant> {
    let mut names = Vec::new();
    let _ = T::deserialize(Names(&mut names));
    assert!(!names.is_empty(), "{} is no enum to serde", std::any::type_name::<T>());
    names
}

fn of<T: Serialize>(value: &T) -> Variant {
    let mut names = Vec::new();
    let _ = value.serialize(Names(&mut names));
    names[0]
}

/// Notes the names that serde gives it for an enum, and fails. It never looks inside, so no code is compiled for that.
struct Names<'a>(&'a mut Vec<Variant>);

impl Names<'_> {
    fn note<T>(self, name: &'static str, variants: &[&'static str]) -> Result<T, Error> {
        self.0.extend(variants.iter().map(|variant| Variant(name, variant)));
        stop()
    }
}

fn stop<T>() -> Result<T, Error> {
    Err(Error::custom("only names are wanted"))
}

impl<'de> Deserializer<'de> for Names<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        stop()
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Error> {
        self.note(name, variants)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct
        seq tuple tuple_struct map struct identifier ignored_any
    }
}

type Never = Impossible<(), Error>;

/// The methods of `Serializer` for what is no enum.
macro_rules! stop_at {
    ($($method:ident$(<$value:ident>)?($($argument:ty),*) -> $ok:ty;)+) => {$(
        fn $method$(<$value: ?Sized + Serialize>)?(self, $(_: $argument),*) -> Result<$ok, Error> {
            stop()
        }
    )+};
}

impl Serializer for Names<'_> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    fn serialize_unit_variant(self, name: &'static str, _: u32, variant: &'static str) -> Result<(), Error> {
        self.note(name, &[variant])
    }

    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: &T,
    ) -> Result<(), Error> {
        self.note(name, &[variant])
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Never, Error> {
        self.note(name, &[variant])
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Never, Error> {
        self.note(name, &[variant])
    }

    stop_at! {
        serialize_bool(bool) -> (); serialize_char(char) -> (); serialize_str(&str) -> (); serialize_bytes(&[u8]) -> ();
        serialize_i8(i8) -> (); serialize_i16(i16) -> (); serialize_i32(i32) -> (); serialize_i64(i64) -> ();
        serialize_u8(u8) -> (); serialize_u16(u16) -> (); serialize_u32(u32) -> (); serialize_u64(u64) -> ();
        serialize_f32(f32) -> (); serialize_f64(f64) -> (); serialize_none() -> (); serialize_some<T>(&T) -> ();
        serialize_unit() -> (); serialize_unit_struct(&'static str) -> ();
        serialize_newtype_struct<T>(&'static str, &T) -> (); serialize_seq(Option<usize>) -> Never;
        serialize_tuple(usize) -> Never; serialize_tuple_struct(&'static str, usize) -> Never;
        serialize_map(Option<usize>) -> Never; serialize_struct(&'static str, usize) -> Never;
    }
}
