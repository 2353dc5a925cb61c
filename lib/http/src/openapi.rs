//! An OpenAPI 3.1 document, generated from a route table.

use std::fmt::Debug;

use serde_json::{Map, Value, json};

use crate::{Api, Content, Parameter, ParameterType, Reply, Route};

/// What the server or [`Api::resolve`] can return for any route.
const COMMON_ERRORS: [Reply; 9] = [
    Reply::status(400, "The request is malformed."),
    Reply::status(401, "Credentials are missing or invalid."),
    Reply::status(403, "The request is denied."),
    Reply::status(404, "The path does not exist."),
    Reply::status(406, "No media type of the response is acceptable."),
    Reply::status(408, "The body did not arrive in time."),
    Reply::status(413, "The body is too large."),
    Reply::status(429, "The caller has sent too many requests."),
    Reply::status(503, "The service is temporarily unavailable."),
];
/// What a route that reads a body can return as well.
const BODY_ERROR: Reply = Reply::status(415, "The body's media type, charset or encoding is not supported.");

impl<Op: Debug> Api<Op> {
    /// The OpenAPI document.
    ///
    /// # Panics
    /// The table is inconsistent: a schema is missing or not JSON, a parameter in a path is not declared, or two routes
    /// have the same method and path. A test that calls this method therefore checks the table.
    pub fn openapi(&self) -> Value {
        let mut paths = json!({});
        for route in self.routes {
            let operation = &mut paths[route.path][route.method.name().to_ascii_lowercase()];
            assert!(operation.is_null(), "{} {} must have one route", route.method, route.path);
            *operation = self.operation(route);
        }
        let mut schemas = Map::new();
        for schema in self.schemas {
            let parsed = serde_json::from_str(schema.json);
            let parsed = parsed.unwrap_or_else(|error| panic!("the schema {} must be JSON: {error}", schema.name));
            let earlier = schemas.insert(schema.name.to_owned(), parsed);
            assert!(earlier.is_none(), "the schema {} must be defined once", schema.name);
        }
        let document = json!({
            "openapi": "3.1.0",
            "info": { "title": self.title, "version": self.version },
            "paths": paths,
            "components": {
                "schemas": schemas,
                "securitySchemes": {
                    "basic": { "type": "http", "scheme": "basic" },
                    "bearer": { "type": "http", "scheme": "bearer" },
                    "certificate": { "type": "mutualTLS" },
                },
            },
            // The empty requirement stands for a listener without authentication.
            "security": [{}, { "basic": [] }, { "bearer": [] }, { "certificate": [] }],
        });
        check_references(&document, &document);
        document
    }

    fn operation(&self, route: &Route<Op>) -> Value {
        for (_, name) in route.placeholders() {
            let is_declared = route.parameters.iter().any(|parameter| parameter.name == name);
            assert!(is_declared, "{} {} must declare the parameter {name}", route.method, route.path);
        }
        let is_in_path = |parameter: &Parameter| route.placeholders().any(|(_, name)| name == parameter.name);
        let parameters: Vec<_> = route.parameters.iter().map(|each| parameter(each, is_in_path(each))).collect();
        let replies = COMMON_ERRORS.iter().chain(route.body.map(|_| &BODY_ERROR)).chain(route.replies);
        let responses: Map<_, _> = replies.map(|reply| (reply.status.to_string(), self.response(reply))).collect();
        let mut operation = json!({
            "operationId": format!("{:?}", route.operation),
            "summary": route.summary,
            "parameters": parameters,
            "responses": responses,
        });
        if let Some(body) = route.body {
            operation["requestBody"] = json!({ "required": true, "content": content(body) });
        }
        operation
    }

    fn response(&self, reply: &Reply) -> Value {
        let mut response = json!({ "description": reply.description });
        if let Some(body) = reply.body.or((reply.status >= 400).then_some(self.error)) {
            response["content"] = content(body);
        }
        response
    }
}

fn parameter(parameter: &Parameter, is_in_path: bool) -> Value {
    let schema = match parameter.kind {
        ParameterType::Text if is_in_path => json!({ "type": "string", "minLength": 1 }),
        ParameterType::Text => json!({ "type": "string" }),
        ParameterType::Texts => json!({ "type": "array", "items": { "type": "string" } }),
        ParameterType::Boolean => json!({ "type": "boolean" }),
        ParameterType::Integer => {
            json!({ "type": "integer", "format": "int32", "minimum": i32::MIN, "maximum": i32::MAX })
        }
        ParameterType::Long => {
            json!({ "type": "integer", "format": "int64", "minimum": i64::MIN, "maximum": i64::MAX })
        }
    };
    json!({
        "name": parameter.name,
        "in": if is_in_path { "path" } else { "query" },
        "required": is_in_path,
        "description": parameter.description,
        "schema": schema,
    })
}

fn content(content: Content) -> Value {
    let media = json!({ "schema": { "$ref": format!("#/components/schemas/{}", content.schema) } });
    content.media_types.iter().map(|media_type| (*media_type, media.clone())).collect()
}

fn check_references(value: &Value, document: &Value) {
    if let Some(reference) = value.get("$ref").and_then(Value::as_str) {
        let target = reference.strip_prefix('#').and_then(|pointer| document.pointer(pointer));
        assert!(target.is_some(), "{reference} must be among the schemas of the API");
    }
    let members = value.as_object().into_iter().flat_map(Map::values);
    for child in members.chain(value.as_array().into_iter().flatten()) {
        check_references(child, document);
    }
}
