//! The JSON Schemas of the bodies, for the OpenAPI document. Requests may have `null` for any optional field.

use highwater_http::NamedSchema;

/// `schema!(Name: "JSON" Other "JSON")` puts a reference to `Other` between the two pieces of JSON.
macro_rules! schema {
    ($name:ident: $first:literal $($other:ident $next:literal)*) => {
        NamedSchema {
            name: stringify!($name),
            json: concat!($first $(, r##"{"$ref": "#/components/schemas/"##, stringify!($other), "\"}", $next)*),
        }
    };
}

pub(super) const SHAPES: &[NamedSchema] = &[
    schema!(Error: r#"{"type": "object", "required": ["error_code", "message"],
        "properties": {"error_code": {"type": "integer"}, "message": {"type": "string"}}}"#),
    schema!(Object: r#"{"type": "object"}"#),
    schema!(Text: r#"{"description": "A schema in its own language."}"#),
    schema!(Number: r#"{"type": "integer", "minimum": -1, "maximum": 2147483647}"#),
    schema!(Numbers: r#"{"type": "array", "items": "# Number "}"),
    schema!(Names: r#"{"type": "array", "items": {"type": "string"}}"#),
    schema!(MaybeText: r#"{"type": ["string", "null"]}"#),
    schema!(MaybeFlag: r#"{"type": ["boolean", "null"]}"#),
    schema!(MaybeNames: r#"{"type": ["array", "null"], "items": {"type": "string"}}"#),
    schema!(Properties: r#"{"type": ["object", "null"], "additionalProperties": {"type": "string"}}"#),
    schema!(SchemaType: r#"{"enum": ["AVRO", "JSON", "PROTOBUF"]}"#),
    schema!(Level: r#"{"enum": ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL",
        "FULL_TRANSITIVE", null]}"#),
    schema!(References: r#"{"type": ["array", "null"], "items": {"type": "object",
        "required": ["name", "subject", "version"],
        "properties": {"name": {"type": "string"}, "subject": {"type": "string"}, "version": "# Number "}}}"),
    schema!(Metadata: r#"{"type": ["object", "null"], "properties": {
        "tags": {"type": ["object", "null"], "additionalProperties": "# Names r#"},
        "properties": "# Properties r#", "sensitive": "# MaybeNames "}}"),
    schema!(Rules: r#"{"type": ["array", "null"], "items": {"type": "object", "required": ["name", "type"],
        "properties": {"name": {"type": "string"}, "type": {"type": "string"}, "doc": "# MaybeText r#",
        "kind": {"enum": ["CONDITION", "TRANSFORM", null]},
        "mode": {"enum": ["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD", null]},
        "tags": "# MaybeNames r#", "params": "# Properties r#", "expr": "# MaybeText r#",
        "onSuccess": "# MaybeText r#", "onFailure": "# MaybeText r#", "disabled": "# MaybeFlag "}}}"),
    schema!(RuleSet: r#"{"type": ["object", "null"], "properties": {"migrationRules": "# Rules r#",
        "domainRules": "# Rules r#", "encodingRules": "# Rules r#", "enableAt": "# MaybeText "}}"),
    schema!(SchemaRequest: r#"{"type": "object", "examples": [{"schema": "\"string\""}], "properties": {
        "schema": "# MaybeText r#", "schemaType": "# SchemaType r#", "references": "# References r#",
        "metadata": "# Metadata r#", "ruleSet": "# RuleSet r#", "id": "# Number r#", "version": "# Number "}}"),
    schema!(Schema: r#"{"type": "object", "required": ["guid", "schemaType", "schema"], "additionalProperties": false,
        "properties": {"subject": {"type": "string"}, "version": "# Number r#", "id": "# Number r#",
        "guid": {"type": "string", "format": "uuid"}, "schemaType": "# SchemaType r#", "schema": {"type": "string"},
        "references": "# References r#", "metadata": "# Metadata r#", "ruleSet": "# RuleSet r#",
        "ts": {"type": "integer"}, "deleted": {"type": "boolean"}, "maxId": "# Number r#", "aliases": "# Names "}}"),
    schema!(Version: r#"{"allOf": ["# Schema r#", {"required": ["subject", "version", "id", "deleted"]}]}"#),
    schema!(Versions: r#"{"type": "array", "items": "# Version "}"),
    schema!(SubjectVersions: r#"{"type": "array", "items": {"type": "object", "required": ["subject", "version"],
        "properties": {"subject": {"type": "string"}, "version": "# Number "}}}"),
    schema!(ContextIds: r#"{"type": "array", "items": {"type": "object", "required": ["context", "id"],
        "properties": {"context": {"type": "string"}, "id": "# Number "}}}"),
    schema!(Verdict: r#"{"type": "object", "required": ["is_compatible"],
        "properties": {"is_compatible": {"type": "boolean"}, "messages": "# Names "}}"),
    schema!(Config: r#"{"type": "object",
        "description": "The level is `compatibility` in a PUT and its response, and `compatibilityLevel` elsewhere.",
        "properties": {"compatibility": "# Level r#", "compatibilityLevel": "# Level r#", "alias": "# MaybeText r#",
        "normalize": "# MaybeFlag r#", "validateFields": "# MaybeFlag r#", "validateRules": "# MaybeFlag r#",
        "compatibilityPolicy": {"enum": ["STRICT", "LENIENT", null]},
        "compatibilityGroup": "# MaybeText r#", "defaultMetadata": "# Metadata r#", "overrideMetadata": "# Metadata r#",
        "defaultRuleSet": "# RuleSet r#", "overrideRuleSet": "# RuleSet "}}"),
    schema!(Mode: r#"{"type": "object", "required": ["mode"],
        "properties": {"mode": {"enum": ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT", "FORWARD"]}}}"#),
    schema!(ClusterId: r#"{"type": "object", "required": ["id", "scope"], "properties": {"id": {"type": "string"},
        "scope": {"type": "object", "properties": {"path": "# Names r#", "clusters": "# Properties "}}}}"),
    schema!(ServerVersion: r#"{"type": "object", "required": ["version", "commitId"],
        "properties": {"version": {"type": "string"}, "commitId": {"type": "string"}}}"#),
];
