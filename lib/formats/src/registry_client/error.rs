//! Why a call to a registry fails.

use highwater_http::Response;
use serde::Deserialize;

use crate::SchemaError;

/// Why a call to a registry fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// There is no response.
    #[error("{0}")]
    Transport(String),
    /// The registry returned an error.
    #[error("{message} (error {})", .code.0)]
    Rejected {
        /// The API's error code.
        code: ErrorCode,
        /// The registry's message.
        message: String,
    },
    /// An error without the API's body, as from a proxy or from a server that is not a registry.
    #[error("the server responded with HTTP status {0}, and not as a schema registry does")]
    Status(u16),
    /// A successful response is not what the API specifies.
    #[error("unexpected response to {0}")]
    Malformed(String),
    /// References are circular, or exceed a limit.
    #[error("{0}")]
    References(String),
    /// A schema from the registry cannot be used.
    #[error("invalid schema: {0}")]
    Schema(#[from] SchemaError),
}

impl RegistryError {
    /// The API's error code, if the registry returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        if let Self::Rejected { code, .. } = self { Some(*code) } else { None }
    }

    pub(super) fn of(response: &Response) -> Self {
        #[derive(Deserialize)]
        struct Body {
            error_code: u32,
            message: String,
        }
        match serde_json::from_slice(&response.body) {
            Ok(Body { error_code, message }) => Self::Rejected { code: ErrorCode(error_code), message },
            Err(_) => Self::Status(response.status),
        }
    }
}

/// An error code of the API: an HTTP status, which two more digits may follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErrorCode(pub u32);

impl ErrorCode {
    /// The subject does not exist.
    pub const SUBJECT_NOT_FOUND: Self = Self(40401);
    /// The subject does not have the version.
    pub const VERSION_NOT_FOUND: Self = Self(40402);
    /// The schema does not exist.
    pub const SCHEMA_NOT_FOUND: Self = Self(40403);
    /// The subject is soft-deleted already.
    pub const SUBJECT_SOFT_DELETED: Self = Self(40404);
    /// The version is soft-deleted already.
    pub const VERSION_SOFT_DELETED: Self = Self(40406);

    /// The HTTP status.
    pub fn status(self) -> u32 {
        if self.0 < 1000 { self.0 } else { self.0 / 100 }
    }
}
