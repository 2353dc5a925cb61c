//! The API's errors. Clients switch on the code, and some match the first words, which are therefore Confluent's.

use std::fmt::Display;

use highwater_http::Response;
use serde_json::json;

use super::limits::MESSAGE_BYTES_MAX;
use crate::state::{SchemaId, Subject, SubjectVersion};

/// A call that is rejected.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    status: u16,
    code: u32,
    pub(crate) message: String,
}

impl Failure {
    pub(super) fn new(status: u16, code: u32, message: impl Display) -> Self {
        let mut message = message.to_string();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Self { status, code, message }
    }

    pub(super) fn response(&self, media_type: &str) -> Response {
        Response::json(self.status, media_type, &json!({"error_code": self.code, "message": self.message}))
    }

    pub(super) fn malformed(why: impl Display) -> Self {
        Self::new(400, 400, format_args!("The body is not valid JSON: {why}"))
    }

    pub(super) fn unprocessable(why: impl Display) -> Self {
        Self::new(422, 422, why)
    }

    pub(super) fn denied(why: impl Display) -> Self {
        Self::new(403, 40301, format_args!("User is denied operation {why}"))
    }

    pub(super) fn no_subject(subject: &Subject) -> Self {
        Self::new(404, 40401, format_args!("Subject '{subject}' not found."))
    }

    pub(super) fn no_version(at: &SubjectVersion) -> Self {
        Self::new(404, 40402, format_args!("Version {} not found.", at.version))
    }

    pub(super) fn no_schema() -> Self {
        Self::new(404, 40403, "Schema not found")
    }

    pub(super) fn no_schema_named(name: impl Display) -> Self {
        Self::new(404, 40403, format_args!("Schema {name} not found"))
    }

    pub(super) fn subject_soft_deleted(subject: &Subject) -> Self {
        Self::new(404, 40404, format_args!("Subject '{subject}' was soft deleted.{SET_PERMANENT}"))
    }

    pub(super) fn subject_not_soft_deleted(subject: &Subject) -> Self {
        Self::new(404, 40405, format_args!("Subject '{subject}' {NOT_DELETED_FIRST}"))
    }

    pub(super) fn version_soft_deleted(SubjectVersion { subject, version }: &SubjectVersion) -> Self {
        Self::new(404, 40406, format_args!("Subject '{subject}' Version {version} was soft deleted.{SET_PERMANENT}"))
    }

    pub(super) fn version_not_soft_deleted(SubjectVersion { subject, version }: &SubjectVersion) -> Self {
        Self::new(404, 40407, format_args!("Subject '{subject}' Version {version} {NOT_DELETED_FIRST}"))
    }

    pub(super) fn no_config(subject: &Subject) -> Self {
        Self::new(404, 40408, format_args!("Subject '{subject}' does not have subject-level compatibility configured"))
    }

    pub(super) fn no_mode(subject: &Subject) -> Self {
        Self::new(404, 40409, format_args!("Subject '{subject}' does not have subject-level mode configured"))
    }

    pub(super) fn incompatible(subject: &Subject, reasons: &[String]) -> Self {
        let known = "Schema being registered is incompatible with an earlier schema";
        Self::new(409, 409, format_args!("{known} for subject \"{subject}\", details: [{}]", reasons.join("; ")))
    }

    pub(super) fn ambiguous_id(id: SchemaId, one: &Subject, other: &Subject) -> Self {
        let advice = "end the registry's URL in the context of the records, such as /contexts/.eu or /contexts/:.:";
        Self::new(409, 40901, format_args!("Schema {id} differs between the subjects '{one}' and '{other}': {advice}"))
    }

    pub(super) fn invalid_schema(why: impl Display) -> Self {
        Self::new(422, 42201, format_args!("Invalid schema: {why}"))
    }

    pub(super) fn invalid_version(text: &str) -> Self {
        let allowed = "Allowed values are between [1, 2^31-1] and the string \"latest\"";
        Self::new(422, 42202, format_args!("The specified version '{text}' is not a valid version id. {allowed}"))
    }

    pub(super) fn invalid_level(names: &[&str]) -> Self {
        Self::new(422, 42203, format_args!("Invalid compatibility level. Valid values are {}", names.join(", ")))
    }

    pub(super) fn invalid_mode(names: &[&str]) -> Self {
        Self::new(422, 42204, format_args!("Invalid mode. Valid values are {}", names.join(", ")))
    }

    pub(super) fn not_permitted(why: impl Display) -> Self {
        Self::new(422, 42205, why)
    }

    pub(super) fn referenced(at: &SubjectVersion, advice: &str) -> Self {
        Self::new(422, 42206, format_args!("One or more references exist to the schema in {at}: {advice}"))
    }

    pub(super) fn id_mismatch(why: impl Display) -> Self {
        Self::new(422, 42207, why)
    }

    pub(super) fn invalid_subject(why: impl Display) -> Self {
        Self::new(422, 42208, format_args!("The specified subject is not valid: {why}"))
    }

    pub(super) fn too_large(why: impl Display) -> Self {
        Self::new(422, 42209, why)
    }

    pub(super) fn invalid_rule_set(why: impl Display) -> Self {
        Self::new(422, 42210, format_args!("Invalid rule set: {why}"))
    }

    pub(super) fn context_not_empty(context: impl Display) -> Self {
        let advice = "delete its subjects permanently first";
        Self::new(422, 42211, format_args!("The specified context '{context}' is not empty: {advice}"))
    }
}

const SET_PERMANENT: &str = "Set permanent=true to delete permanently";
const NOT_DELETED_FIRST: &str = "was not deleted first before being permanently deleted";
