//! Classifies a bucket's errors, and adds their remedies.

use highwater_http_client::is_transient;
use highwater_remote::store::StoreError;
use highwater_s3::role::RoleError;
use highwater_s3::{ErrorResponse, find_cause};
use http::StatusCode;

/// The cause of a failed operation, with the bucket's name.
pub(super) fn explain(bucket: &str, error: &object_store::Error) -> StoreError {
    let about = |cause: &str| format!("bucket {bucket}: {cause:.600}").replace(char::is_control, " ");
    match (find_cause(error), find_cause(error)) {
        (Some(error @ (StoreError::NotFound | StoreError::Conflict)), _) => error.clone(),
        (Some(StoreError::Rejected(cause)), _) | (None, Some(RoleError::Rejected(cause))) => {
            StoreError::Rejected(about(cause))
        }
        (Some(StoreError::Unavailable(cause)), _) | (None, Some(RoleError::Unavailable(cause))) => {
            StoreError::Unavailable(about(cause))
        }
        (Some(StoreError::Throttled(cause)), _) => StoreError::Throttled(about(cause)),
        (None, None) => StoreError::Unavailable(about(&error.to_string())),
    }
}

/// The meaning of a response that is not a success. A 404 alone does not say that the bucket exists.
pub(super) fn of_response(server: &str, status: StatusCode, body: &[u8]) -> StoreError {
    let text = String::from_utf8_lossy(body);
    let Some(ErrorResponse { code, message }) = ErrorResponse::find(&text) else {
        let cause = format!("{server} responded with {status}");
        return of_status(status, cause);
    };

    let cause = format!("{message:.300} ({code:.60})");
    let remedy = match code {
        "NoSuchKey" => return StoreError::NotFound,
        "NoSuchBucket" | "InvalidBucketName" => "create the bucket, or correct remote.storage.url",
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" => "the credentials are wrong, or no longer valid",
        "ExpiredToken" | "TokenRefreshRequired" => "the credentials have expired, and must be replaced",
        "InvalidToken" | "InvalidTokenId" => "the session token of the credentials is wrong, or has expired",
        "InvalidIdentityToken" | "ExpiredTokenException" => "check AWS_WEB_IDENTITY_TOKEN_FILE",
        "AccessDenied" if message.contains("sts:") => "let the role in AWS_ROLE_ARN trust the node's identity",
        "AccessDenied" => {
            "allow s3:ListBucket, and s3:GetObject, s3:PutObject and s3:DeleteObject below the prefix; a policy \
             may also demand remote.storage.s3.sse.algorithm"
        }
        "PermanentRedirect" | "AuthorizationHeaderMalformed" => "set remote.storage.s3.region to the bucket's region",
        "RequestTimeTooSkewed" => "correct the node's clock",
        "InvalidRange" => "the object is corrupt: it is shorter than when it was written",
        "NotImplemented" => "try remote.storage.s3.checksum=sha256",
        "RequestTimeout" | "BadDigest" | "IncompleteBody" | "OperationAborted" | "ConditionalRequestConflict" => {
            return StoreError::Unavailable(cause);
        }
        "SlowDown" | "RequestLimitExceeded" | "KMS.ThrottlingException" => return StoreError::Throttled(cause),
        _ => return of_status(status, cause),
    };
    StoreError::Rejected(format!("{cause}; {remedy}"))
}

fn of_status(status: StatusCode, cause: String) -> StoreError {
    match status {
        StatusCode::PRECONDITION_FAILED => StoreError::Conflict,
        StatusCode::TOO_MANY_REQUESTS => StoreError::Throttled(cause),
        _ if is_transient(status) => StoreError::Unavailable(cause),
        _ => StoreError::Rejected(cause),
    }
}
