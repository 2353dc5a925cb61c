//! The bodies of requests, checked as far as that is possible without the state.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_formats::{SCHEMA_BYTES_MAX, SchemaType};
use highwater_text::without_bom;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::limits::{CONTRACT_BYTES_MAX, REFERENCES_MAX};
use super::{Failure, Op};
use crate::state::{Compatibility, Config, Metadata, Mode, Reference, Rule, RuleSet, Schema, SchemaId, Version};

/// The modes that can be set.
pub(super) const MODES: [Mode; 4] = [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import];

#[derive(Clone, Debug)]
pub(super) enum Body {
    None,
    Schema(SchemaRequest),
    Config(Config),
    Mode(Mode),
}

/// A schema to register, look up or check.
#[derive(Clone, Debug)]
pub(super) struct SchemaRequest {
    /// Its text is empty if the request has none.
    pub(super) schema: Schema,
    pub(super) id: Option<SchemaId>,
    pub(super) version: Option<Version>,
}

impl Body {
    pub(super) fn parse(operation: Op, bytes: &[u8]) -> Result<Self, Failure> {
        Ok(if matches!(operation, Op::Register | Op::LookUp | Op::CheckSubject | Op::CheckVersion) {
            Self::Schema(read::<SchemaFields>(bytes)?.check()?)
        } else if matches!(operation, Op::SetConfig | Op::SetGlobalConfig) {
            Self::Config(read_config(bytes)?)
        } else if matches!(operation, Op::SetMode | Op::SetGlobalMode) {
            let mode = read::<ModeFields>(bytes)?.mode.as_deref().and_then(Mode::parse);
            let mode = mode.filter(|mode| MODES.contains(mode));
            Self::Mode(mode.ok_or_else(|| Failure::invalid_mode(&MODES.map(Mode::name)))?)
        } else {
            Self::None
        })
    }

    pub(super) fn schema(&self) -> &SchemaRequest {
        let Self::Schema(request) = self else { unreachable!("the operation's body is a schema") };
        request
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaFields {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<Metadata>>,
    rule_set: Option<Box<RuleSet>>,
    id: Option<SchemaId>,
    version: Option<Version>,
}

impl SchemaFields {
    fn check(self) -> Result<SchemaRequest, Failure> {
        let kind = self.schema_type.as_deref().filter(|kind| !kind.is_empty()).unwrap_or(SchemaType::Avro.name());
        let kind = SchemaType::parse(kind).ok_or_else(|| {
            Failure::invalid_schema(format_args!("the schemaType '{kind:.64}' is not AVRO, JSON or PROTOBUF"))
        })?;
        let text = self.schema.unwrap_or_default();
        let references = self.references.unwrap_or_default();
        check_size("The schema", text.len(), SCHEMA_BYTES_MAX)?;
        check_references(&references)?;
        check_contract_size(&(&self.metadata, &self.rule_set))?;
        self.rule_set.as_deref().map_or(Ok(()), check_rule_set)?;
        let text = Arc::from(without_bom(text.as_str()).replace("\r\n", "\n"));
        Ok(SchemaRequest {
            schema: Schema { kind, references, metadata: self.metadata, rule_set: self.rule_set, text },
            // Clients send -1 and 0 for none.
            id: self.id.filter(|id| id.0 >= 0),
            version: self.version.filter(|version| version.0 > 0),
        })
    }
}

#[derive(Deserialize)]
struct LevelFields {
    compatibility: Option<String>,
}

#[derive(Deserialize)]
struct ModeFields {
    mode: Option<String>,
}

/// Requests call the level `compatibility`; records and responses call it `compatibilityLevel`.
fn read_config(bytes: &[u8]) -> Result<Config, Failure> {
    let mut config: Config = read(bytes)?;
    if let Some(name) = read::<LevelFields>(bytes)?.compatibility {
        let level = Compatibility::parse(&name).ok_or_else(|| Failure::invalid_level(Compatibility::NAMES))?;
        config.compatibility_level = Some(level);
    }
    for rule_set in [&config.default_rule_set, &config.override_rule_set].into_iter().flatten() {
        check_rule_set(rule_set)?;
    }
    check_contract_size(&config)?;
    Ok(config)
}

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Failure> {
    let bytes = without_bom(bytes);
    let fields = serde_json::from_slice(bytes).map_err(|error| match error.is_data() {
        true => Failure::unprocessable(format_args!("The body has the wrong shape: {error}")),
        false => Failure::malformed(error),
    })?;
    // serde also reads a struct from an array of its fields.
    let is_object = bytes.trim_ascii_start().starts_with(b"{");
    is_object.then_some(fields).ok_or_else(|| Failure::unprocessable("The body must be a JSON object"))
}

fn check_size(what: &str, bytes: usize, bytes_max: usize) -> Result<(), Failure> {
    if bytes > bytes_max {
        return Err(Failure::too_large(format_args!(
            "{what} is too large: {bytes} bytes, and the limit is {bytes_max}"
        )));
    }
    Ok(())
}

pub(super) fn check_contract_size(contract: &impl Serialize) -> Result<(), Failure> {
    let json = serde_json::to_vec(contract).expect("metadata and rules have only strings as keys");
    check_size("The metadata with the rules", json.len(), CONTRACT_BYTES_MAX)
}

fn check_references(references: &[Reference]) -> Result<(), Failure> {
    let count = references.len();
    if count > REFERENCES_MAX {
        return Err(Failure::too_large(format_args!(
            "The schema has {count} references; the limit is {REFERENCES_MAX}"
        )));
    }
    for (index, reference) in references.iter().enumerate() {
        if references[..index].iter().any(|earlier| earlier.name == reference.name && earlier != reference) {
            return Err(Failure::invalid_schema(format_args!("two references are named '{}'", reference.name)));
        }
    }
    Ok(())
}

fn check_rule_set(rule_set: &RuleSet) -> Result<(), Failure> {
    let on_data = ["WRITE", "READ", "WRITEREAD"];
    check_rules("migrationRules", &rule_set.migration_rules, ["UPGRADE", "DOWNGRADE", "UPDOWN"])?;
    check_rules("domainRules", &rule_set.domain_rules, on_data)?;
    check_rules("encodingRules", &rule_set.encoding_rules, on_data)
}

fn check_rules(list: &str, rules: &[Rule], modes: [&str; 3]) -> Result<(), Failure> {
    let mut names = BTreeSet::new();
    for (index, rule) in rules.iter().enumerate() {
        let problem = if rule.name.is_empty() || !names.insert(&rule.name) {
            "needs a name of its own".to_owned()
        } else if rule.executor.is_empty() {
            "needs a type".to_owned()
        } else if rule.kind.as_deref().is_some_and(|kind| !["CONDITION", "TRANSFORM"].contains(&kind)) {
            "must have the kind CONDITION or TRANSFORM".to_owned()
        } else if rule.mode.as_deref().is_some_and(|mode| !modes.contains(&mode)) {
            format!("must have one of the modes {}", modes.join(", "))
        } else {
            continue;
        };
        return Err(Failure::invalid_rule_set(format_args!("{list}[{index}] {problem}")));
    }
    Ok(())
}
