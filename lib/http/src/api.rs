//! The description of an API as constant data.

use crate::Method;

/// All routes of a service. `Op` names its operations, usually an enum without fields.
#[derive(Debug)]
pub struct Api<Op: 'static> {
    /// The name of the API.
    pub title: &'static str,
    /// Its version.
    pub version: &'static str,
    /// The routes. Of those that match a request, the first is taken.
    pub routes: &'static [Route<Op>],
    /// The schemas that bodies name.
    pub schemas: &'static [NamedSchema],
    /// The body of every error response.
    pub error: Content,
}

/// One method on one path.
#[derive(Clone, Debug)]
pub struct Route<Op> {
    /// The method.
    pub method: Method,
    /// The path, in which a segment may be a parameter: `/subjects/{subject}/versions`.
    pub path: &'static str,
    /// What the service does. Its `Debug` form is the `operationId`, so no two routes should share it.
    pub operation: Op,
    /// One sentence for the documentation.
    pub summary: &'static str,
    /// The parameters. Those that `path` names are required; the others are optional, in the query.
    pub parameters: &'static [Parameter],
    /// The body of the request, if the route reads one.
    pub body: Option<Content>,
    /// The responses, success first. The errors that any route can return need not be listed.
    pub replies: &'static [Reply],
}

impl<Op> Route<Op> {
    /// A route without parameters, body or replies.
    pub const fn new(method: Method, path: &'static str, operation: Op, summary: &'static str) -> Self {
        Self { method, path, operation, summary, parameters: &[], body: None, replies: &[] }
    }

    /// Sets the parameters.
    #[must_use]
    pub const fn parameters(mut self, parameters: &'static [Parameter]) -> Self {
        self.parameters = parameters;
        self
    }

    /// Sets the body of the request.
    #[must_use]
    pub const fn body(mut self, body: Content) -> Self {
        self.body = Some(body);
        self
    }

    /// Sets the responses.
    #[must_use]
    pub const fn replies(mut self, replies: &'static [Reply]) -> Self {
        self.replies = replies;
        self
    }

    /// The names of the parameters in the path, each with the index of its segment.
    pub(crate) fn placeholders(&self) -> impl Iterator<Item = (usize, &'static str)> {
        segments(self.path).enumerate().filter_map(|(index, segment)| Some((index, placeholder(segment)?)))
    }
}

/// A parameter in the path or the query.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    /// The name.
    pub name: &'static str,
    /// The values that it takes.
    pub kind: ParameterType,
    /// One sentence for the documentation.
    pub description: &'static str,
}

impl Parameter {
    /// A parameter.
    pub const fn new(name: &'static str, kind: ParameterType, description: &'static str) -> Self {
        Self { name, kind, description }
    }
}

/// The values of a parameter. Any other value is a 400.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterType {
    /// Any text.
    Text,
    /// Any text, any number of times: `?key=a&key=b`.
    Texts,
    /// `true` or `false`, in any case.
    Boolean,
    /// A signed integer of 32 bits.
    Integer,
    /// A signed integer of 64 bits.
    Long,
}

/// One status that a route returns.
#[derive(Clone, Copy, Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// When it is returned.
    pub description: &'static str,
    /// The body. Without one, a status from 400 on has [`Api::error`].
    pub body: Option<Content>,
}

impl Reply {
    /// Status 200 with a body.
    pub const fn ok(description: &'static str, body: Content) -> Self {
        Self { status: 200, description, body: Some(body) }
    }

    /// An error, or a success without a body.
    pub const fn status(status: u16, description: &'static str) -> Self {
        Self { status, description, body: None }
    }
}

/// What a body holds.
#[derive(Clone, Copy, Debug)]
pub struct Content {
    /// Its media types in lower case, the preferred one first.
    pub media_types: &'static [&'static str],
    /// The name of one of [`Api::schemas`].
    pub schema: &'static str,
}

/// A JSON Schema (draft 2020-12) with a name.
#[derive(Clone, Copy, Debug)]
pub struct NamedSchema {
    /// The name.
    pub name: &'static str,
    /// The schema as JSON. It refers to another as `{"$ref": "#/components/schemas/NAME"}`.
    pub json: &'static str,
}

/// The segments of a path, without the empty one after a trailing slash.
pub(crate) fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.strip_suffix('/').unwrap_or(path).split('/')
}

/// The name in `{name}`.
pub(crate) fn placeholder(segment: &str) -> Option<&str> {
    segment.strip_prefix('{')?.strip_suffix('}')
}
