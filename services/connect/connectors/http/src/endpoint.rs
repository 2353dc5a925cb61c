//! Sends one request until it is accepted or rejected, or its retries are used up.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use highwater_base::Backoff;
use highwater_connect_api::{Context, Error, ErrorKind, Result, WarningKind, Warnings};
use highwater_connect_net::http::{self, Client, HeaderMap, Limits, Request, Response, StatusCode, header};

use crate::settings::Transport;

/// The backoff doubles up to here.
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// The longest `Retry-After` that is obeyed. The task cannot stop or hand over its partitions while it waits.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(120);
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The subject of the warning about retries. The URL may hold a secret.
const SUBJECT: &str = "endpoint";

pub(crate) struct Endpoint {
    client: Client,
    transport: Transport,
    /// Whether a URL names a record, so that 404 and 410 are about the record and not about the configuration.
    has_url_per_record: bool,
    warnings: Warnings,
}

impl Endpoint {
    pub(crate) fn new(transport: Transport, context: &Context, has_url_per_record: bool) -> Result<Self> {
        let client = Client::new(Arc::clone(&context.access), &transport.ssl_keys)?;
        Ok(Self { client, transport, has_url_per_record, warnings: context.warnings.clone() })
    }

    /// # Errors
    /// A data error if the endpoint rejects this request, and would take others.
    pub(crate) async fn send(&mut self, request: &Request<Bytes>) -> Result<()> {
        let outcome = self.send_with_retries(request).await;
        self.warnings.clear(WarningKind::StalledInput, SUBJECT);
        outcome
    }

    async fn send_with_retries(&mut self, request: &Request<Bytes>) -> Result<()> {
        for retries in 0.. {
            let (error, is_retriable, asked) = match self.exchange_authorized(request).await {
                Ok(response) if is_accepted(request, response.status()) => break,
                Ok(response) => {
                    let status = response.status();
                    let is_listed = self.transport.also_retried.iter().any(|range| range.contains(&status.as_u16()));
                    (self.classify(status), is_listed, retry_after(response.headers(), SystemTime::now()))
                }
                Err(error) => (error, false, None),
            };
            if retries == self.transport.retries_max || !(is_retriable || error.kind == ErrorKind::Unavailable) {
                return Err(error);
            }

            let delay = delay(self.transport.backoff, retries, asked);
            let message = format!("{}; retrying in {delay:?}", error.cause);
            self.warnings.raise(WarningKind::StalledInput, SUBJECT, message);
            tokio::time::sleep(delay).await;
        }
        Ok(())
    }

    /// A token may be revoked before it expires, so a rejected one is replaced once.
    async fn exchange_authorized(&mut self, request: &Request<Bytes>) -> Result<Response<Bytes>> {
        let response = self.exchange(request.clone()).await?;
        if response.status() == StatusCode::UNAUTHORIZED && self.transport.authorization.discard_token() {
            return self.exchange(request.clone()).await;
        }
        Ok(response)
    }

    async fn exchange(&mut self, mut request: Request<Bytes>) -> Result<Response<Bytes>> {
        request.headers_mut().extend(self.transport.headers.clone());
        self.transport.authorization.apply(&self.client, request.headers_mut()).await?;
        self.client
            .send(request, Limits { timeout: self.transport.timeout, response_bytes_max: RESPONSE_BYTES_MAX })
            .await
    }

    /// The response's body is left out, since it may repeat credentials or the record.
    fn classify(&self, status: StatusCode) -> Error {
        let cause = format!("the endpoint responded with {status}");
        match status.as_u16() {
            _ if http::is_transient(status) => Error::unavailable(cause),
            401 | 403 | 407 => Error::config(cause).with_remedy("Check the connector's credentials."),
            404 | 410 if !self.has_url_per_record => Error::config(cause).with_remedy("Check the URL."),
            402 => Error::config(cause).with_remedy("Check the account at the endpoint."),
            405 | 406 | 415 => {
                Error::config(cause).with_remedy("Check the method and the headers, such as Content-Type.")
            }
            400..=499 => Error::data(cause),
            _ => Error::config(cause).with_remedy("Configure the final URL: redirects are not followed."),
        }
    }
}

/// What is to be deleted may be gone already, as after a repetition.
fn is_accepted(request: &Request<Bytes>, status: StatusCode) -> bool {
    status.is_success() || request.method() == "DELETE" && matches!(status, StatusCode::NOT_FOUND | StatusCode::GONE)
}

fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    text.parse()
        .map(Duration::from_secs)
        .ok()
        .or_else(|| httpdate::parse_http_date(text).ok()?.duration_since(now).ok())
}

fn delay(first: Duration, retries: u32, asked: Option<Duration>) -> Duration {
    let backoff = Backoff::new(first, BACKOFF_MAX.max(first)).delay(retries);
    backoff.max(asked.unwrap_or_default().min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_and_yields_to_a_longer_retry_after_within_limits() {
        let now = httpdate::parse_http_date("Tue, 01 Jan 2030 00:00:00 GMT").unwrap();
        for (retries, header, seconds) in [
            (0, "", 3),
            (2, "soon", 12),
            (u32::MAX, "", 60),
            (0, "7", 7),
            (2, "7", 12),
            (0, "Tue, 01 Jan 2030 00:01:30 GMT", 90),
            (0, "Mon, 31 Dec 2029 00:00:00 GMT", 3),
            (0, "86400", 120),
        ] {
            let asked = retry_after(&HeaderMap::from_iter([(header::RETRY_AFTER, header.parse().unwrap())]), now);
            assert_eq!(delay(Duration::from_secs(3), retries, asked).as_secs(), seconds, "{retries} {header}");
        }
    }
}
