//! The route table. Requests are resolved against it, and the OpenAPI document and the docs are generated from it.

use highwater_http::Method::{Delete, Get, Post, Put};
use highwater_http::ParameterType::{Boolean, Integer, Text, Texts};
use highwater_http::{Api, Content, Parameter, Reply, Route};
use highwater_security::acl::Operation;

use super::shapes::SHAPES;

pub(super) const MEDIA_TYPES: &[&str] = &[V1, UNVERSIONED, "application/json"];
const V1: &str = "application/vnd.schemaregistry.v1+json";
const UNVERSIONED: &str = "application/vnd.schemaregistry+json";

pub(super) const API: Api<Op> = Api {
    title: "Highwater Schema Registry",
    version: env!("CARGO_PKG_VERSION"),
    routes: ROUTES,
    schemas: SHAPES,
    error: json("Error"),
};

/// Declares each operation once: its name, the ACL that it needs on the subject in its path, and its route.
macro_rules! routes {
    ($($name:ident $(needs $acl:ident)?: $method:ident $path:literal [$($parameter:ident),*] $(<- $body:literal)?
        => $reply:expr, $summary:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Op {
            $($name,)*
        }

        const ROUTES: &[Route<Op>] = &[$(
            Route::new($method, $path, Op::$name, $summary)
                .parameters(&[$($parameter),*])
                $(.body(request($body)))?
                .replies(&[$reply, CONFLICT, REJECTED, FAILED])
        ),*];

        impl Op {
            /// The ACL that it needs on the subject in its path, or on the registry if the path has none.
            pub(super) fn permission(self) -> Option<Operation> {
                match self {
                    $(Self::$name => None$(.or(Some(Operation::$acl)))?,)*
                }
            }
        }
    };
}

routes! {
    Root: Get "/" [] => ok("Object"), "Checks that the registry answers.";
    PostRoot: Post "/" [] => ok("Object"), "Checks that the registry answers.";
    OpenApi: Get "/openapi.json" [] => ok("Object"), "Describes this API.";
    ClusterId: Get "/v1/metadata/id" [] => ok("ClusterId"), "Returns the id of the cluster.";
    ServerVersion: Get "/v1/metadata/version" [] => ok("ServerVersion"), "Returns the version of the server.";

    ListSchemas: Get "/schemas" [PREFIX, ALIASES, DELETED, LATEST_ONLY, RULE_TYPE, OFFSET, LIMIT]
        => ok("Versions"), "Lists versions with their schemas.";
    SchemaTypes: Get "/schemas/types" [] => ok("Names"), "Lists the schema types.";
    SchemaById: Get "/schemas/ids/{id}" [ID, HINT, FORMAT, FETCH_MAX_ID] => ok("Schema"), "Returns a schema by id.";
    TextById: Get "/schemas/ids/{id}/schema" [ID, HINT, FORMAT] => TEXT, "Returns only the text of a schema.";
    SubjectsById: Get "/schemas/ids/{id}/subjects" [ID, HINT, DELETED, OFFSET, LIMIT]
        => ok("Names"), "Lists the subjects that have an id.";
    VersionsById: Get "/schemas/ids/{id}/versions" [ID, HINT, DELETED, OFFSET, LIMIT]
        => ok("SubjectVersions"), "Lists the versions that have an id.";
    SchemaByGuid: Get "/schemas/guids/{guid}" [GUID, FORMAT] => ok("Schema"), "Returns a schema by GUID.";
    IdsByGuid: Get "/schemas/guids/{guid}/ids" [GUID, OFFSET, LIMIT]
        => ok("ContextIds"), "Lists the ids of a schema in all contexts.";

    ListSubjects: Get "/subjects" [PREFIX, DELETED, DELETED_ONLY, DELETED_ONLY_PYTHON, OFFSET, LIMIT]
        => ok("Names"), "Lists subjects.";
    LookUp needs Describe: Post "/subjects/{subject}" [SUBJECT, NORMALIZE, DELETED, FORMAT] <- "SchemaRequest"
        => ok("Version"), "Finds the version that has a schema.";
    DeleteSubject needs Delete: Delete "/subjects/{subject}" [SUBJECT, PERMANENT]
        => ok("Numbers"), "Deletes a subject with its configuration and mode.";
    LatestWithMetadata needs Describe: Get "/subjects/{subject}/metadata" [SUBJECT, KEY, VALUE, DELETED, FORMAT]
        => ok("Version"), "Returns the latest version with the given properties.";
    ListVersions needs Describe: Get "/subjects/{subject}/versions"
        [SUBJECT, DELETED, DELETED_ONLY, DELETED_ONLY_PYTHON, OFFSET, LIMIT] => ok("Numbers"), "Lists versions.";
    Register needs Write: Post "/subjects/{subject}/versions" [SUBJECT, NORMALIZE, FORMAT] <- "SchemaRequest"
        => ok("Version"), "Registers a schema, unless the subject has it.";
    GetVersion needs Describe: Get "/subjects/{subject}/versions/{version}" [SUBJECT, VERSION, DELETED, FORMAT]
        => ok("Version"), "Returns a version.";
    DeleteVersion needs Delete: Delete "/subjects/{subject}/versions/{version}" [SUBJECT, VERSION, PERMANENT]
        => ok("Number"), "Deletes a version.";
    GetVersionText needs Describe: Get "/subjects/{subject}/versions/{version}/schema"
        [SUBJECT, VERSION, DELETED, FORMAT] => TEXT, "Returns only the text of a version.";
    ReferencedBy needs Describe: Get "/subjects/{subject}/versions/{version}/referencedby"
        [SUBJECT, VERSION, OFFSET, LIMIT] => ok("Numbers"), "Lists the ids of the schemas that refer to a version.";

    CheckSubject needs Describe: Post "/compatibility/subjects/{subject}/versions" [SUBJECT, NORMALIZE, VERBOSE]
        <- "SchemaRequest" => ok("Verdict"), "Checks a schema as a registration would.";
    CheckVersion needs Describe: Post "/compatibility/subjects/{subject}/versions/{version}"
        [SUBJECT, VERSION, NORMALIZE, VERBOSE] <- "SchemaRequest" => ok("Verdict"), "Checks against one version.";

    GetGlobalConfig needs Describe: Get "/config" [] => ok("Config"), "Returns the registry's configuration.";
    SetGlobalConfig needs AlterConfigs: Put "/config" [] <- "Config" => ok("Config"), "Sets the given fields.";
    DeleteGlobalConfig needs AlterConfigs: Delete "/config" [] => ok("Config"), "Restores the defaults.";
    GetConfig needs Describe: Get "/config/{subject}" [SCOPE, DEFAULT_TO_GLOBAL]
        => ok("Config"), "Returns the configuration of a subject or context.";
    SetConfig needs AlterConfigs: Put "/config/{subject}" [SCOPE] <- "Config" => ok("Config"), "Sets the given fields.";
    DeleteConfig needs AlterConfigs: Delete "/config/{subject}" [SCOPE, LEVEL_ONLY]
        => ok("Config"), "Removes the configuration.";

    GetGlobalMode needs Describe: Get "/mode" [] => ok("Mode"), "Returns the registry's mode.";
    SetGlobalMode needs AlterConfigs: Put "/mode" [FORCE] <- "Mode" => ok("Mode"), "Sets the mode.";
    DeleteGlobalMode needs AlterConfigs: Delete "/mode" [] => ok("Mode"), "Restores READWRITE.";
    GetMode needs Describe: Get "/mode/{subject}" [SCOPE, DEFAULT_TO_GLOBAL]
        => ok("Mode"), "Returns the mode of a subject or context.";
    SetMode needs AlterConfigs: Put "/mode/{subject}" [SCOPE, FORCE] <- "Mode" => ok("Mode"), "Sets the mode.";
    DeleteMode needs AlterConfigs: Delete "/mode/{subject}" [SCOPE] => ok("Mode"), "Removes the mode.";

    ListContexts: Get "/contexts" [CONTEXT_PREFIX, OFFSET, LIMIT] => ok("Names"), "Lists contexts.";
    DeleteContext needs Delete: Delete "/contexts/{context}" [CONTEXT]
        => Reply::status(204, "The context does not exist any more."), "Deletes an empty context.";
}

impl Op {
    pub(super) fn is_write(self) -> bool {
        self.permission().is_some_and(|permission| permission != Operation::Describe)
    }

    /// Whether the response is the same in every state.
    pub(super) fn is_static(self) -> bool {
        [Self::Root, Self::PostRoot, Self::OpenApi, Self::ClusterId, Self::ServerVersion, Self::SchemaTypes]
            .contains(&self)
    }
}

const fn json(schema: &'static str) -> Content {
    Content { media_types: MEDIA_TYPES, schema }
}

const fn request(schema: &'static str) -> Content {
    Content { media_types: &[V1, UNVERSIONED, "application/json", "application/octet-stream"], schema }
}

const fn ok(schema: &'static str) -> Reply {
    Reply::ok("Success.", json(schema))
}

const TEXT: Reply = Reply::ok(
    "The text: JSON for Avro and JSON Schema, plain text for Protobuf.",
    Content { media_types: &[V1, UNVERSIONED, "application/json", "text/plain"], schema: "Text" },
);
const CONFLICT: Reply = Reply::status(409, "A schema to register is incompatible, or an id is ambiguous.");
const REJECTED: Reply = Reply::status(422, "The request is invalid, exceeds a limit or is not permitted in this mode.");
const FAILED: Reply = Reply::status(500, "The topic could not be read or written in time.");

const ID: Parameter = Parameter::new("id", Integer, "The id of a schema.");
const GUID: Parameter = Parameter::new("guid", Text, "The GUID of a schema.");
const SUBJECT: Parameter = Parameter::new("subject", Text, "A subject: `name` or `:.context:name`.");
const SCOPE: Parameter = Parameter::new("subject", Text, "A subject, or `:.context:` for a whole context.");
const HINT: Parameter = Parameter::new("subject", Text, "A subject that selects the context of the id.");
const CONTEXT: Parameter = Parameter::new("context", Text, "A context, such as `.staging`.");
const CONTEXT_PREFIX: Parameter = Parameter::new("contextPrefix", Text, "The start of the contexts, with its dot.");
const VERSION: Parameter = Parameter::new("version", Text, "A number from 1, or `latest` or -1.");
const PREFIX: Parameter = Parameter::new("subjectPrefix", Text, "The start of the subjects; `:*:` is any context.");
const FORMAT: Parameter = Parameter::new("format", Text, "`serialized` returns Protobuf as a descriptor in Base64.");
const RULE_TYPE: Parameter = Parameter::new("ruleType", Text, "Only versions that have a rule of this type.");
const KEY: Parameter = Parameter::new("key", Texts, "The name of a metadata property.");
const VALUE: Parameter = Parameter::new("value", Texts, "The value of the property at the same position.");
const OFFSET: Parameter = Parameter::new("offset", Integer, "How many results to skip.");
const LIMIT: Parameter = Parameter::new("limit", Integer, "The most results to return; negative for no limit.");
const ALIASES: Parameter = Parameter::new("aliases", Boolean, "Adds the aliases of each subject.");
const DELETED: Parameter = Parameter::new("deleted", Boolean, "Includes what is soft-deleted.");
const DELETED_ONLY: Parameter = Parameter::new("deletedOnly", Boolean, "Only what is soft-deleted.");
const DELETED_ONLY_PYTHON: Parameter = Parameter::new("deleted_only", Boolean, "The same as `deletedOnly`.");
const LATEST_ONLY: Parameter = Parameter::new("latestOnly", Boolean, "Only the latest version of each subject.");
const FETCH_MAX_ID: Parameter = Parameter::new("fetchMaxId", Boolean, "Adds the highest id of the context.");
const NORMALIZE: Parameter = Parameter::new("normalize", Boolean, "Treats all spellings of a schema as one.");
const PERMANENT: Parameter = Parameter::new("permanent", Boolean, "Removes what is already soft-deleted.");
const VERBOSE: Parameter = Parameter::new("verbose", Boolean, "Adds the reasons.");
const DEFAULT_TO_GLOBAL: Parameter = Parameter::new("defaultToGlobal", Boolean, "Includes what is inherited.");
const LEVEL_ONLY: Parameter = Parameter::new("levelOnly", Boolean, "Keeps all but the compatibility level.");
const FORCE: Parameter = Parameter::new("force", Boolean, "Allows IMPORT although there are subjects.");
