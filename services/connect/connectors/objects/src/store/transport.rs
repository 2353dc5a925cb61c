//! Sends the requests of `object_store` through the client that applies the operator's restrictions.

use std::time::Duration;

use async_trait::async_trait;
use highwater_connect_api::ErrorKind;
use highwater_connect_net::http::{Client, Limits, Request, header};
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

use super::READ_BYTES_MAX;

/// A request may take this long, and more for its body.
const TIMEOUT: Duration = Duration::from_secs(60);
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 256 << 10;

#[derive(Clone, Debug)]
pub(super) struct Transport(pub(super) Client);

impl HttpConnector for Transport {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (mut head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        // S3 wants the length even of an empty PUT, which a copy is.
        if !head.method.is_safe() {
            head.headers.entry(header::CONTENT_LENGTH).or_insert(body.len().into());
        }
        let timeout = TIMEOUT + Duration::from_secs(body.len() as u64 / UPLOAD_BYTES_PER_SECOND_MIN);
        let limits = Limits { timeout, response_bytes_max: READ_BYTES_MAX };
        match self.0.send(Request::from_parts(head, body), limits).await {
            Ok(response) => Ok(response.map(Into::into)),
            // `object_store` always retries this kind. The commit protocol tolerates the repetition of any request.
            Err(error) if error.kind == ErrorKind::Unavailable => Err(HttpError::new(HttpErrorKind::Request, error)),
            Err(error) => Err(HttpError::new(HttpErrorKind::InvalidRequest, error)),
        }
    }
}
