//! Handles join requests from nodes with a token, and registers the first node's own key.
//!
//! The controller decides. This node asks it as any other node would, through a connection to its own listener.
//!
//! After the TLS handshake, the joining node sends its `node.id` and the token's secret, 20 bytes in all. It receives a
//! length-prefixed JSON [`JoinResponse`], and the connection closes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_client::{Connector, Session};
use highwater_client_machine::{Address, ClientConfig, Target};
use highwater_core::ids::BrokerId;
use highwater_wire::{AdmitNodeRequest, ErrorCode};
use serde::{Deserialize, Serialize};
use slog::{Logger, error, info, warn};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::files::{AUTHORITY, AUTHORITY_KEY};
use super::roster::Roster;
use super::{Files, ManagedCertError, NodeVerifier, TokenSecret, hash};

/// How long a joining node may take to send its request, or to read the response.
const APPLICANT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the controller may take.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum concurrent join requests to the controller. Any host can send one.
const APPLICANTS_MAX: usize = 4;
/// The first node's retry interval, and the number of attempts between two warnings.
const RETRY: Duration = Duration::from_millis(200);
const QUIET_RETRIES: u32 = 50;

/// Handles join requests.
#[derive(Debug)]
pub struct JoinHandler {
    /// The node's key and roster.
    pub verifier: Arc<NodeVerifier>,
    node: BrokerId,
    files: Files,
    /// This node's own listener, and what connects to it.
    own: (Address, Connector),
    turns: Semaphore,
}

/// The response to a join request. It has no `Debug`, because it may hold the CA key.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum JoinResponse {
    /// The node is admitted, and these are its files.
    Admitted { vouchers: String, roster: String, authority: String, authority_key: String },
    /// The token is invalid. Only the log says why.
    Refused,
    /// No decision was possible; the node may retry.
    Later,
}

/// Why a node was not admitted.
#[derive(Debug, thiserror::Error)]
pub enum NotAdmitted {
    /// The controller rejected it.
    #[error("{0}")]
    Refused(String),
    /// No decision was possible.
    #[error("{0}; the node may retry")]
    Undecided(String),
    /// The peer sent no token in time.
    #[error("the peer did not present a token in time")]
    NoToken,
}

impl JoinHandler {
    /// The join handler of a node that reaches its own listener at `address` through `connector`.
    pub fn new(
        verifier: Arc<NodeVerifier>,
        node: BrokerId,
        files: Files,
        address: Address,
        connector: Connector,
    ) -> Self {
        Self { verifier, node, files, own: (address, connector), turns: Semaphore::new(APPLICANTS_MAX) }
    }

    /// Handles the request of a peer that has proven this public key, and returns its node id.
    ///
    /// # Errors
    /// The peer was not admitted.
    pub async fn handle(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        public_key: &[u8],
    ) -> Result<BrokerId, NotAdmitted> {
        let mut secret = TokenSecret([0; 16]);
        let asking = async {
            let node = stream.read_i32().await?;
            stream.read_exact(&mut secret.0).await.map(|_| BrokerId(node))
        };
        let Ok(Ok(node)) = timeout(APPLICANT_TIMEOUT, asking).await else { return Err(NotAdmitted::NoToken) };
        let (response, outcome) = match self.admit(node, public_key, &secret).await {
            Ok(admitted) => (admitted, Ok(node)),
            Err(error @ NotAdmitted::Refused(_)) => (JoinResponse::Refused, Err(error)),
            Err(error @ (NotAdmitted::Undecided(_) | NotAdmitted::NoToken)) => (JoinResponse::Later, Err(error)),
        };
        let response = serde_json::to_vec(&response).expect("a response contains only strings");
        let responding = async {
            stream.write_u32(u32::try_from(response.len()).expect("a response is shorter than 4 GiB")).await?;
            stream.write_all(&response).await?;
            stream.shutdown().await
        };
        // A node that misses the response retries and is admitted again.
        let _ = timeout(APPLICANT_TIMEOUT, responding).await;
        outcome
    }

    /// Adds this node's key to the roster, if this is the first node and the key is not there yet.
    pub async fn admit_first(self: Arc<Self>, log: Logger) {
        if !self.verifier.identity.is_first() || self.verifier.is_listed() {
            return;
        }
        for attempt in 1_u32.. {
            match self.ask(self.node, &self.verifier.identity.key_hash(), Bytes::new()).await {
                Ok(_) => {
                    return info!(
                        log,
                        "this is the first node with a node key; add others with `highwater cluster invite`"
                    );
                }
                Err(NotAdmitted::Refused(reason)) => {
                    let remedy = format!(
                        "start the node with --join and a token from `highwater cluster invite --node {}`",
                        self.node
                    );
                    return error!(log, "the cluster does not know this node's key: {}", remedy; "reason" => reason);
                }
                Err(reason) if attempt % QUIET_RETRIES == 0 => {
                    warn!(log, "the cluster does not know this node's key yet"; "reason" => %reason);
                }
                Err(_) => {}
            }
            sleep(RETRY).await;
        }
    }

    async fn admit(
        &self,
        node: BrokerId,
        public_key: &[u8],
        secret: &TokenSecret,
    ) -> Result<JoinResponse, NotAdmitted> {
        let undecided = |error: ManagedCertError| NotAdmitted::Undecided(error.to_string());
        let _turn = self
            .turns
            .try_acquire()
            .map_err(|_| NotAdmitted::Undecided("too many concurrent join requests".to_owned()))?;
        let roster = self.ask(node, &hash(public_key), secret.hash()).await?;
        let vouchers = self.verifier.identity.vouch(node, public_key, roster.version);
        let files = self.files.clone();
        let read = tokio::task::spawn_blocking(move || Ok((files.require(AUTHORITY)?, files.require(AUTHORITY_KEY)?)));
        let (authority, authority_key) = read.await.expect("reading a file does not panic").map_err(undecided)?;
        let vouchers = vouchers.map_err(|error| undecided(error.into()))?;
        Ok(JoinResponse::Admitted { vouchers, roster: roster.to_text(), authority, authority_key })
    }

    async fn ask(&self, node: BrokerId, key_hash: &[u8], secret_hash: Bytes) -> Result<Roster, NotAdmitted> {
        let (address, connector) = self.own.clone();
        let mut config = ClientConfig::new(vec![address]);
        config.client_id = format!("broker-{}", self.node);
        config.call_timeout = CONTROLLER_TIMEOUT;
        let key_hash = Bytes::copy_from_slice(key_hash);
        let request = AdmitNodeRequest { node_id: node.0, key_hash, secret_hash, is_passed_on: false };
        let response = Session::with_connector(&config, connector).call(Target::Any, request).await;
        let response = response
            .map_err(|error| NotAdmitted::Undecided(format!("the request to the controller failed: {error}")))?;
        let reason = response.error_message.unwrap_or_default();
        match ErrorCode::try_from(response.error_code) {
            Ok(ErrorCode::None) => Ok(Roster::new(response.roster_version, &response.key_hashes)),
            Ok(ErrorCode::ClusterAuthorizationFailed) => Err(NotAdmitted::Refused(reason)),
            _ => Err(NotAdmitted::Undecided(reason)),
        }
    }
}
