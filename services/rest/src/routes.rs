//! The route table, which the modules contribute their rows to.

use std::fmt;

use highwater_client_session::Task;
use highwater_http::{Api, Content, Method, NamedSchema, Parameter, ParameterType, Reply, Route, Stream};

use crate::call::{Call, Outcome};
use crate::failure::Failure;
use crate::{admin, consume, produce};

pub(crate) const JSON: &str = "application/json";
/// The media types of v2 for everything but records.
pub(crate) const V2_MEDIA_TYPES: &[&str] = &["application/vnd.kafka.v2+json", "application/vnd.kafka+json", JSON];

pub(crate) const CLUSTER: Parameter = Parameter::new("cluster_id", ParameterType::Text, "The id of the cluster.");
pub(crate) const TOPIC: Parameter = Parameter::new("topic_name", ParameterType::Text, "The name of the topic.");
pub(crate) const PARTITION: Parameter =
    Parameter::new("partition_id", ParameterType::Integer, "The partition's number.");

/// What a route does.
#[derive(Clone, Copy)]
pub(crate) struct Operation {
    /// The `operationId`.
    pub(crate) name: &'static str,
    pub(crate) handler: Handler,
}

#[derive(Clone, Copy)]
pub(crate) enum Handler {
    Whole(fn(Call) -> Task<'static, Outcome>),
    /// A handler that reads and writes the bodies itself. It returns a failure only if it has not begun the response.
    Streamed(for<'a> fn(Call, &'a mut dyn Stream) -> Task<'a, Result<(), Failure>>),
}

/// The [`Operation`] of an `async fn(Call) -> Outcome`, or with `streamed` of one that also takes the stream.
macro_rules! operation {
    (streamed $handler:path) => {
        $crate::routes::Operation {
            name: stringify!($handler),
            handler: $crate::routes::Handler::Streamed(|call, stream| Box::pin($handler(call, stream))),
        }
    };
    ($handler:path) => {
        $crate::routes::Operation {
            name: stringify!($handler),
            handler: $crate::routes::Handler::Whole(|call| Box::pin($handler(call))),
        }
    };
}
pub(crate) use operation;

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name.replace(' ', "").replace("::", "_"))
    }
}

const ROUTES: &[Route<Operation>] =
    &[Route::new(Method::Get, "/v3/openapi.json", operation!(openapi), "Describes this API.")
        .replies(&[Reply::ok("The OpenAPI document.", Content { media_types: &[JSON], schema: "Object" })])];

const SCHEMAS: &[NamedSchema] = &[
    NamedSchema { name: "Object", json: r#"{"type": "object"}"# },
    NamedSchema {
        name: "Error",
        json: r#"{"type": "object", "required": ["error_code", "message"],
                  "properties": {"error_code": {"type": "integer"}, "message": {"type": "string"}}}"#,
    },
];

pub(crate) fn api() -> Api<Operation> {
    Api {
        title: "Highwater REST proxy",
        version: env!("CARGO_PKG_VERSION"),
        routes: [ROUTES, admin::ROUTES, produce::ROUTES, consume::ROUTES].concat().leak(),
        schemas: [SCHEMAS, admin::SCHEMAS, produce::SCHEMAS, consume::SCHEMAS].concat().leak(),
        error: Content { media_types: &[JSON], schema: "Error" },
    }
}

async fn openapi(call: Call) -> Outcome {
    call.ok(&call.proxy.api.openapi())
}
