//! Why a request does not fit an API.

use crate::Response;

/// A request that no operation of an [`Api`](crate::Api) accepts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The path or the query is malformed, or a parameter has a value of the wrong type.
    #[error("{0}")]
    Malformed(String),
    /// No route has the path.
    #[error("HTTP 404 Not Found")]
    NotFound,
    /// Routes have the path, but none has the method.
    #[error("HTTP 405 Method Not Allowed: this path allows {allow}")]
    MethodNotAllowed {
        /// The value of the `Allow` header.
        allow: String,
    },
    /// The caller accepts none of the route's media types.
    #[error("HTTP 406 Not Acceptable: the response is available as {available}")]
    NotAcceptable {
        /// The route's media types.
        available: String,
    },
    /// The body has a media type, charset or content coding that the route does not read.
    #[error("HTTP 415 Unsupported Media Type: {0}")]
    UnsupportedMedia(String),
}

impl RequestError {
    /// The status code.
    pub fn status(&self) -> u16 {
        match self {
            Self::Malformed(_) => 400,
            Self::NotFound => 404,
            Self::MethodNotAllowed { .. } => 405,
            Self::NotAcceptable { .. } => 406,
            Self::UnsupportedMedia(_) => 415,
        }
    }

    /// The response that `error` builds from the status and the message, with the headers that the status requires.
    pub fn response(&self, error: impl FnOnce(u16, &str) -> Response) -> Response {
        let response = error(self.status(), &self.to_string());
        let Self::MethodNotAllowed { allow } = self else { return response };
        response.with_header("allow", allow)
    }
}
