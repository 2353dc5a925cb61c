//! The configuration keys of the Avro, Protobuf and JSON Schema converters.

use highwater_connect_api::KeyType::{Boolean, Choice, Class, Integer, List, Password, String};
use highwater_connect_api::{Config, Description, Error, Key, KeyType, Result};
use highwater_formats::SchemaType;
use highwater_formats::connect::Options;

const TOPIC_NAME_STRATEGY: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";
const ONLY_FALSE: KeyType = Choice(&["false"]);
const SCRUBBED: &str = "Characters that the language does not allow in a name are always replaced.";

/// The prefixes of keys whose neglect would write other bytes than the user expects, such as fields in clear text.
const UNSUPPORTED: [&str; 5] =
    ["rule.", "use.latest.with.metadata", "context.name.strategy", "key.schema.id.", "value.schema.id."];

/// The keys that the three converters share, followed by the given ones.
macro_rules! keys {
    ($($own:expr,)*) => {&[
        Key::new("schema.registry.url", List, "The registry's URLs. They are tried in turn.").required(),
        Key::new("auto.register.schemas", Boolean, "Whether a source registers the schemas that it writes.")
            .default("true"),
        Key::new("normalize.schemas", Boolean, "Whether the registry normalizes a schema before it compares it.")
            .default("false"),
        Key::new(
            "use.latest.version",
            Boolean,
            "Without `auto.register.schemas`, whether records are written with the subject's latest schema. Fields \
             are matched by name, and those that it lacks are dropped.",
        )
        .default("false"),
        Key::new("use.schema.id", Integer(-1, i32::MAX as i64), "Like `use.latest.version`, but by its id.")
            .default("-1"),
        Key::new(
            "latest.cache.ttl.sec",
            Integer(-1, i32::MAX as i64),
            "Seconds after which the latest schema is fetched again; -1 for when the task restarts.",
        )
        .default("-1"),
        Key::new(
            "key.subject.name.strategy",
            Class,
            "A key's subject: `TopicNameStrategy`, `RecordNameStrategy` or `TopicRecordNameStrategy`.",
        )
        .default(TOPIC_NAME_STRATEGY),
        Key::new("value.subject.name.strategy", Class, "The same for a value.").default(TOPIC_NAME_STRATEGY),
        Key::new(
            "ignore.default.for.nullables",
            Boolean,
            "Whether a null stays null. Otherwise it is written as the default of its field, if there is one.",
        )
        .default("true"),
        Key::new(
            "reject.encryption.rules",
            Boolean,
            "Whether a source fails on a schema with encryption rules. Otherwise it writes clear text.",
        )
        .default("true"),
        Key::new("basic.auth.credentials.source", Choice(&["URL", "USER_INFO"]), "Where the user and password are.")
            .default("URL")
            .aliases(&["schema.registry.basic.auth.credentials.source"]),
        Key::new("basic.auth.user.info", Password, "`user:password`, for `USER_INFO`.")
            .aliases(&["schema.registry.basic.auth.user.info"]),
        Key::new(
            "bearer.auth.credentials.source",
            Choice(&["STATIC_TOKEN", "OAUTHBEARER"]),
            "Whether a bearer token is configured, or requested with OAuth 2.0 client credentials.",
        )
        .default("STATIC_TOKEN"),
        Key::new("bearer.auth.token", Password, "The token, for `STATIC_TOKEN`."),
        Key::new("bearer.auth.issuer.endpoint.url", String, "The token endpoint, for `OAUTHBEARER`."),
        Key::new("bearer.auth.client.id", String, "The client's id at the token endpoint."),
        Key::new("bearer.auth.client.secret", Password, "The client's secret at the token endpoint."),
        Key::new("bearer.auth.scope", String, "The scope to request."),
        Key::new("bearer.auth.logical.cluster", String, "The value of the header `target-sr-cluster`."),
        Key::new("bearer.auth.identity.pool.id", String, "The value of the header `Confluent-Identity-Pool-Id`."),
        Key::new("schema.registry.ssl.truststore.password", Password, "The password of the truststore."),
        Key::new("schema.registry.ssl.keystore.password", Password, "The password of the keystore."),
        Key::new("schema.registry.ssl.key.password", Password, "The password of the private key."),
        Key::new("schema.registry.ssl.keystore.key", Password, "The private key in PEM."),
        Key::new("schema.registry.ssl.*", String, "Kafka's other `ssl.*` keys, for HTTPS."),
        Key::new("http.read.timeout.ms", Integer(1, i32::MAX as i64), "How long one request to the registry may take.")
            .default("60000"),
        Key::ignored("http.connect.timeout.ms", "Connecting may take 10 seconds."),
        Key::ignored("schemas.enable", "Only JsonConverter has an envelope."),
        Key::ignored("schemas.cache.config", "The caches of schemas have fixed limits.")
            .aliases(&["schemas.cache.size", "max.schemas.per.subject"]),
        Key::ignored("latest.compatibility.strict", "Each value is checked against the chosen schema instead.")
            .aliases(&["id.compatibility.strict"]),
        Key::new("generalized.sum.type.support", ONLY_FALSE, "Enums and unions have only their usual mapping."),
        $($own,)*
    ]};
}

pub(super) const AVRO: Description = Description {
    classes: &["io.confluent.connect.avro.AvroConverter"],
    summary: "Converts to and from Avro, with the schemas in a registry.",
    keys: keys![
        Key::new("connect.meta.data", Boolean, "Whether a schema has Connect's names, versions and parameters.")
            .default("true"),
        Key::new(
            "enhanced.avro.schema.support",
            Boolean,
            "Whether the field for a branch of a union has the full name of its type.",
        )
        .default("false"),
        Key::ignored("scrub.invalid.names", SCRUBBED),
        Key::new(
            "flatten.singleton.unions",
            Choice(&["true"]),
            "A union with one branch is always read as that branch."
        ),
    ],
};

pub(super) const PROTOBUF: Description = Description {
    classes: &["io.confluent.connect.protobuf.ProtobufConverter"],
    summary: "Converts to and from Protocol Buffers, with the schemas in a registry.",
    keys: keys![
        Key::new(
            "wrapper.for.nullables",
            Boolean,
            "Whether an optional scalar is written as a wrapper message, and not as an `optional` field.",
        )
        .default("false"),
        Key::new("generate.index.for.unions", Boolean, "Whether the field for a oneof has its index after its name.")
            .default("true"),
        Key::new(
            "truncate.timestamps",
            Boolean,
            "Whether a time is cut to milliseconds. Otherwise a record with further digits fails.",
        )
        .default("false"),
        Key::ignored("optional.for.nullables", "A null is always kept apart from zero."),
        Key::ignored("enhanced.protobuf.schema.support", "A struct always has the full name of its message."),
        Key::ignored("scrub.invalid.names", SCRUBBED),
        Key::new("wrapper.for.raw.primitives", Choice(&["true"]), "A wrapper message is always read as its value."),
        Key::new("int.for.enums", ONLY_FALSE, "An enum is always read as its symbol."),
        Key::new("flatten.unions", ONLY_FALSE, "A oneof is always read as a struct."),
    ],
};

pub(super) const JSON_SCHEMA: Description = Description {
    classes: &["io.confluent.connect.json.JsonSchemaConverter"],
    summary: "Converts to and from JSON, with JSON Schemas in a registry.",
    keys: keys![
        Key::new("json.fail.invalid.schema", Boolean, "Whether each record is validated against its schema.")
            .default("false"),
        Key::new("object.additional.properties", Boolean, "Whether a struct's schema allows other properties.")
            .default("true"),
        crate::DROP_UNKNOWN_FIELDS,
        Key::ignored("use.optional.for.nonrequired", "A property that is not required is always optional."),
        Key::ignored("decimal.format", "A decimal is written as a number, as its schema says. Base64 is read too."),
    ],
};

pub(super) fn options(language: SchemaType, config: &Config) -> Result<Options> {
    if let Some(key) = config.properties().keys().find(|key| UNSUPPORTED.iter().any(|prefix| key.starts_with(prefix))) {
        return Err(Error::config(format_args!("{key}: is not supported")).with_remedy("Remove the key."));
    }
    let replaces_null_with_default = !config.boolean("ignore.default.for.nullables");
    let common = Options { replaces_null_with_default, replaces_required_null: true, ..Options::default() };
    Ok(match language {
        SchemaType::Avro => Options {
            omits_metadata: !config.boolean("connect.meta.data"),
            qualifies_branches: config.boolean("enhanced.avro.schema.support"),
            ..common
        },
        SchemaType::Protobuf => Options {
            wraps_optionals: config.boolean("wrapper.for.nullables"),
            omits_oneof_index: !config.boolean("generate.index.for.unions"),
            rejects_nanos: !config.boolean("truncate.timestamps"),
            ..common
        },
        SchemaType::Json => Options {
            closes_objects: !config.boolean("object.additional.properties"),
            validates: config.boolean("json.fail.invalid.schema"),
            ..common
        },
    })
}
