//! Error responses.

use std::fmt::Display;

use highwater_connect_api::ErrorKind;
use highwater_connect_worker::Rejection;
use highwater_http::Response;
use serde_json::json;

use crate::routes::JSON;

/// An error response with Connect's body.
pub fn error(status: u16, message: &str) -> Response {
    Response::json(status, JSON, &json!({ "error_code": status, "message": message }))
}

/// Why a request has failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub status: u16,
    pub message: String,
}

impl Failure {
    pub fn new(status: u16, message: impl Display) -> Self {
        Self { status, message: message.to_string() }
    }

    pub fn bad_request(message: impl Display) -> Self {
        Self::new(400, message)
    }

    pub fn lacks(permission: impl Display) -> Self {
        Self::new(403, format_args!("This request needs the permission {permission}"))
    }

    pub fn unchecked(error: impl Display) -> Self {
        Self::new(503, format_args!("The permissions could not be checked: {error}"))
    }
}

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Self {
        let status = match &rejection {
            Rejection::Denied(_) => 403,
            Rejection::NotFound(_) => 404,
            Rejection::Exists(_) => 409,
            Rejection::BadRequest(_) | Rejection::OverShare(_) => 400,
            Rejection::Invalid(problems) => {
                // Scripts search for the first words, which are Java's.
                let count = problems.len();
                let head = format!("Connector configuration is invalid and contains the following {count} error(s):");
                return Self::bad_request(problems.iter().fold(head, |text, problem| format!("{text}\n{problem}")));
            }
            Rejection::Failed(error) => match error.kind {
                ErrorKind::Config | ErrorKind::Data => 400,
                ErrorKind::Unavailable => 503,
                ErrorKind::Failed => 500,
            },
        };
        Self::new(status, rejection)
    }
}
