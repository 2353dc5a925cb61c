//! Credentials and error responses of S3, for the clients of `object_store`.
//!
//! A client must always be given credentials: without any, `object_store` asks the cloud's metadata service.

pub mod role;

use std::error::Error;

use object_store::aws::AwsCredential;

/// The standard variables for the fields of an [`access_key`].
pub const KEY_VARIABLES: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];

/// The parts of an error response that may be shown. The rest may repeat the request with its token.
#[derive(Clone, Copy, Debug)]
pub struct ErrorResponse<'a> {
    /// Such as `NoSuchBucket`.
    pub code: &'a str,
    /// The store's explanation, which may be empty.
    pub message: &'a str,
}

impl<'a> ErrorResponse<'a> {
    /// Finds the response's XML in a text.
    pub fn find(text: &'a str) -> Option<Self> {
        let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
        Some(Self { code: element("Code")?, message: element("Message").unwrap_or_default() })
    }
}

/// Credentials from a key's id, its secret and an optional session token. `None` if they are incomplete or malformed.
pub fn access_key([key_id, secret_key, token]: [Option<String>; 3]) -> Option<AwsCredential> {
    let printable = |text: String| Some(text.trim().to_owned()).filter(|text| is_printable(text));
    Some(AwsCredential { key_id: printable(key_id?)?, secret_key: secret_key?, token: token.and_then(printable) })
}

/// Whether the text can be part of a header.
pub fn is_printable(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Whether the text can be part of a URL: it has only letters, digits and `punctuation`, and no leading dot.
pub fn is_url_part(text: &str, punctuation: &str) -> bool {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || punctuation.contains(character);
    !text.is_empty() && !text.starts_with('.') && text.chars().all(is_allowed)
}

/// The error of a transport or of a credentials provider that `object_store` has wrapped.
pub fn find_cause<E: Error + 'static>(error: &object_store::Error) -> Option<&E> {
    let mut causes = std::iter::successors(Some(error as &dyn Error), |&error| error.source());
    causes.find_map(|cause| cause.downcast_ref())
}
