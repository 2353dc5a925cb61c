//! Joins a cluster with a token, before the broker starts.
//!
//! The node's key is durable before it sends the request, and admission is idempotent for the same key. So a crash at
//! any point loses neither the token nor the membership.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_client::tls::Current;
use highwater_client::{Connector, LinkError, Stream};
use highwater_client_machine::Address;
use highwater_core::config::TlsConfig;
use highwater_core::ids::BrokerId;
use rcgen::KeyPair;
use slog::{Logger, info, warn};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::admission::JoinResponse;
use super::files::{APPLICANT_KEY, AUTHORITY, AUTHORITY_KEY, NODE, ROSTER, USED_TOKENS};
use super::identity::Identity;
use super::roster::Roster;
use super::{Files, ManagedCertError, NodeVerifier, Token, new_key};

/// The overall timeout, and the retry interval.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_millis(500);
/// The time between two warnings while the node retries.
const WARN_INTERVAL: Duration = Duration::from_secs(5);
/// The largest response.
const RESPONSE_BYTES_MAX: u32 = 1024 * 1024;

/// Why a node could not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The cluster rejected the token.
    #[error(
        "the --join token is used, expired or unknown; create a new one with `highwater cluster invite`, and add \
         --node {0} if this machine was that node before"
    )]
    Refused(BrokerId),
    /// The peer at the token's address has another key.
    #[error("the peer at {0} is not the node that the token names, so the token's secret was not sent: {1}")]
    WrongPeer(Address, String),
    /// Nothing was decided in time.
    #[error("the node at {0} did not admit this node within {patience} s: {1}", patience = JOIN_TIMEOUT.as_secs())]
    Undecided(Address, String),
    /// The node's own files cannot be read or written.
    #[error(transparent)]
    Managed(#[from] ManagedCertError),
}

/// Joins with `token` and a new key. Does nothing if this node has already used the token, so it may stay on the
/// command line.
///
/// # Errors
/// The cluster rejects the token or is unreachable, or a file cannot be written.
pub async fn join(token: &Token, files: &Files, config: &TlsConfig, log: &Logger) -> Result<(), JoinError> {
    let (used, mark) = (files.read(USED_TOKENS)?.unwrap_or_default(), STANDARD.encode(token.secret.hash()));
    if files.has_node() && used.lines().any(|line| line == mark) {
        return Ok(());
    }
    if token.is_secure {
        // The metadata that the node is about to replicate holds the users' credentials.
        files.close_data_directory()?;
    }
    info!(log, "joining the cluster through the node at {}", token.address; "node" => token.node_id.0);
    // No certificate is newer than this roster: only the key itself is trusted.
    let verifier = NodeVerifier::new(applicant(files)?, Roster { version: u64::MAX, keys: [token.key_hash].into() });
    let connector = Connector::with(Current::new(verifier.client_config(config).map_err(ManagedCertError::from)?));
    let begun = Instant::now();
    let (mut reason, mut warn_at) = ("no response".to_owned(), begun + WARN_INTERVAL);
    while let Ok(response) = timeout(JOIN_TIMEOUT.saturating_sub(begun.elapsed()), ask(&connector, token)).await {
        reason = match response {
            Ok(JoinResponse::Admitted { vouchers, roster, authority, authority_key }) => {
                install(
                    files,
                    &verifier,
                    &vouchers,
                    [(AUTHORITY_KEY, authority_key), (AUTHORITY, authority), (ROSTER, roster)],
                )?;
                files.write(USED_TOKENS, &format!("{used}{mark}\n"))?;
                return Ok(files.remove(APPLICANT_KEY)?);
            }
            Ok(JoinResponse::Refused) => return Err(JoinError::Refused(token.node_id)),
            Err(LinkError::Tls(reason)) => return Err(JoinError::WrongPeer(token.address.clone(), reason)),
            Ok(JoinResponse::Later) => "see that node's log for the reason".to_owned(),
            Err(error) => error.to_string(),
        };
        if Instant::now() >= warn_at {
            warn_at = Instant::now() + WARN_INTERVAL;
            warn!(log, "waiting for the node at {} to admit this one. It must be running, and so must a majority of the \
                 voters; if it has moved, create a new token", token.address; "reason" => &reason);
        }
        if begun.elapsed() + RETRY >= JOIN_TIMEOUT {
            break;
        }
        sleep(RETRY).await;
    }
    Err(JoinError::Undecided(token.address.clone(), reason))
}

/// The key of an attempt that has not ended, or else a new one.
fn applicant(files: &Files) -> Result<Identity, ManagedCertError> {
    if let Some(key) = files.read(APPLICANT_KEY)? {
        return Identity::applicant(KeyPair::from_pem(&key)?);
    }
    let key = new_key()?;
    files.write(APPLICANT_KEY, &key.serialize_pem())?;
    Identity::applicant(key)
}

async fn ask(connector: &Connector, token: &Token) -> Result<JoinResponse, LinkError> {
    let Stream::Tls(mut stream) = connector.connect(&token.address).await? else { return Err(LinkError::NoTls) };
    stream.write_all(&[&token.node_id.0.to_be_bytes()[..], &token.secret.0].concat()).await?;
    stream.flush().await?;
    let len = stream.read_u32().await?;
    let mut response = Vec::new();
    stream.take(len.min(RESPONSE_BYTES_MAX).into()).read_to_end(&mut response).await?;
    // The parser's error would quote the response.
    Ok(serde_json::from_slice(&response).map_err(|_| std::io::Error::other("malformed response"))?)
}

fn install(
    files: &Files,
    verifier: &Arc<NodeVerifier>,
    vouchers: &str,
    others: [(&str, String); 3],
) -> Result<(), ManagedCertError> {
    let identity = verifier.identity.with_vouchers(vouchers);
    let identity = identity.map_err(|error| ManagedCertError::Damaged { path: files.path(NODE), error })?;
    others.iter().try_for_each(|(name, text)| files.write(name, text))?;
    identity.write(files)
}
