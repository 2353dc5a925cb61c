//! The roster of a secure cluster: invitations, admission of node keys, and revocation.
//!
//! Invariants:
//! * An invitation admits one key. The same key may retry, since a response may be lost.
//! * A key without an invitation is admitted only while no other node has a key.
//! * The roster's version increases with every change of its keys.
//! * Once nodes must have keys, a node without one can neither register nor join the quorum. Its connections may
//!   outlive its revocation by a moment.

use highwater_base::Address;
use highwater_base::ids::BrokerId;
use highwater_base::limits::{INVITATION_MS_MAX, INVITATIONS_MAX, ROSTER_NODES_MAX};
use highwater_metadata::record::Record;
use highwater_metadata::{Image, Invitation, NodeKey, Roster};
use highwater_wire::{
    AdmitNodeRequest, AdmitNodeResponse, ErrorCode, InviteNodeRequest, InviteNodeResponse, RevokeNodeRequest,
    RevokeNodeResponse,
};

use super::brokers;
use super::draft::Draft;
use crate::error::ApiError;

/// The length of SHA-256.
const HASH_BYTES: usize = 32;

/// Decides an InviteNode request at `now_ms` since 1970.
pub(super) fn decide_invite(draft: &mut Draft, now_ms: i64, request: &InviteNodeRequest) -> InviteNodeResponse {
    invite(draft, now_ms, request).unwrap_or_else(|error| reject_invite(&error))
}

/// Rejects an InviteNode request.
pub(super) fn reject_invite(error: &ApiError) -> InviteNodeResponse {
    let error_message = Some(error.message.clone());
    InviteNodeResponse { error_code: error.code.code(), error_message, ..Default::default() }
}

/// Decides an AdmitNode request at `now_ms` since 1970.
pub(super) fn decide_admit(draft: &mut Draft, now_ms: i64, request: &AdmitNodeRequest) -> AdmitNodeResponse {
    let AdmitNodeRequest { node_id, key_hash, secret_hash, .. } = request.clone();
    let key = NodeKey { node_id, key_hash, secret_hash };
    if !draft.image().roster().nodes.contains(&key) {
        if let Err(error) = check_admission(draft.image(), now_ms, &key) {
            return reject_admit(&error);
        }
        let mut roster = without(draft.image().roster(), BrokerId(node_id), now_ms);
        roster.node_id_max = roster.node_id_max.max(node_id);
        roster.nodes.push(key);
        draft.push(Record::Roster(roster));
    }
    let roster = draft.image().roster();
    let key_hashes = roster.nodes.iter().map(|node| node.key_hash.clone()).collect();
    AdmitNodeResponse { roster_version: roster.version, key_hashes, ..Default::default() }
}

/// Rejects an AdmitNode request.
pub(super) fn reject_admit(error: &ApiError) -> AdmitNodeResponse {
    let error_message = Some(error.message.clone());
    AdmitNodeResponse { error_code: error.code.code(), error_message, ..Default::default() }
}

/// Decides a RevokeNode request at `now_ms` since 1970. All invitations end too, since the node could have created any
/// of them.
pub(super) fn decide_revoke(draft: &mut Draft, now_ms: i64, request: &RevokeNodeRequest) -> RevokeNodeResponse {
    let node = BrokerId(request.node_id);
    if let Err(error) = check_revoke(draft.image(), node) {
        return reject_revoke(&error);
    }
    let roster = Roster { invitations: Vec::new(), ..without(draft.image().roster(), node, now_ms) };
    draft.push(Record::Roster(roster));
    brokers::unregister(draft, node);
    RevokeNodeResponse::default()
}

/// Rejects a RevokeNode request.
pub(crate) fn reject_revoke(error: &ApiError) -> RevokeNodeResponse {
    RevokeNodeResponse { error_code: error.code.code(), error_message: Some(error.message.clone()) }
}

/// Checks that revoking its key would lock a node out. Otherwise it would register again at once.
pub(crate) fn check_revoke(image: &Image, node: BrokerId) -> Result<(), ApiError> {
    if !requires_keys(image) {
        return Err(invalid(format!(
            "the cluster does not require node keys, so node {node} would register again; stop it, or revoke its \
             certificate in the truststores of the other nodes, and then unregister it without --force"
        )));
    }
    if !knows(image, node) && image.broker(node).is_none() {
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, format!("node {node} is not registered")));
    }
    if image.roster().nodes.iter().all(|key| key.node_id == node.0) {
        return Err(invalid(format!("node {node} is the only node of the cluster")));
    }
    Ok(())
}

/// Checks that a node may register, or join the quorum.
pub(crate) fn check_key(image: &Image, node: BrokerId) -> Result<(), ApiError> {
    if requires_keys(image) && image.roster().key_of(node).is_none() {
        return Err(denied(format!(
            "node {node} has no key on the roster; start it with --join and a token from `highwater cluster invite \
             --node {node}`"
        )));
    }
    Ok(())
}

/// The first node registers before the roster has its key.
fn requires_keys(image: &Image) -> bool {
    let config = image.broker_config();
    config.has_own_certificates() && !config.allows_unauthenticated_nodes && !image.roster().nodes.is_empty()
}

/// Whether a node has a key or an invitation.
pub(super) fn knows(image: &Image, node: BrokerId) -> bool {
    let roster = image.roster();
    roster.key_of(node).is_some() || roster.invitations.iter().any(|invitation| invitation.node_id == node.0)
}

/// Revokes the key and the invitations of a node that is being unregistered.
pub(super) fn revoke(draft: &mut Draft, now_ms: i64, node: BrokerId) {
    if knows(draft.image(), node) {
        draft.push(Record::Roster(without(draft.image().roster(), node, now_ms)));
    }
}

/// The next version of a roster, without `node`. Versions follow the clock, so that they keep increasing after `quorum
/// recover` has dropped changes that some nodes have seen.
fn without(roster: &Roster, node: BrokerId, now_ms: i64) -> Roster {
    let mut next = Roster { version: roster.version.saturating_add(1).max(now_ms), ..roster.clone() };
    next.nodes.retain(|key| key.node_id != node.0);
    next.invitations.retain(|invitation| invitation.node_id != node.0);
    next
}

fn invite(draft: &mut Draft, now_ms: i64, request: &InviteNodeRequest) -> Result<InviteNodeResponse, ApiError> {
    if request.secret_hash.len() != HASH_BYTES || !(1..=INVITATION_MS_MAX).contains(&request.valid_ms) {
        return Err(invalid(format!(
            "an invitation needs a secret hash and a validity of at most {INVITATION_MS_MAX} ms"
        )));
    }

    let image = draft.image();
    let mut roster = image.roster().as_ref().clone();
    roster.invitations.retain(|invitation| invitation.end_ms > now_ms);
    if roster.invitations.len() >= INVITATIONS_MAX {
        return Err(invalid(format!(
            "{INVITATIONS_MAX} join tokens are already outstanding; use one or let one expire"
        )));
    }

    let node_id = if request.node_id < 0 { next_node_id(image, &roster)? } else { request.node_id };
    let (key, address) = join_contact(image, BrokerId(node_id))?;
    let response = InviteNodeResponse {
        cluster_id: image.cluster_id().to_owned(),
        node_id,
        host: address.host,
        port: address.port.into(),
        key_hash: key.key_hash.clone(),
        is_secure: image.broker_config().access.policy.is_some(),
        ..Default::default()
    };

    let end_ms = now_ms.saturating_add(request.valid_ms.into());
    roster.invitations.push(Invitation { node_id, secret_hash: request.secret_hash.clone(), end_ms });
    draft.push(Record::Roster(roster));
    Ok(response)
}

/// An id that was never used and has no invitation: partitions may still name an unregistered broker.
fn next_node_id(image: &Image, roster: &Roster) -> Result<i32, ApiError> {
    let invited = roster.invitations.iter().map(|invitation| invitation.node_id);
    let highest = image.brokers().map(|broker| broker.id.0).chain(invited).fold(roster.node_id_max, i32::max);
    highest.checked_add(1).ok_or_else(|| invalid("no higher node.id is available; specify one".to_owned()))
}

/// The node that `invited` should contact to join: this one, or else a running broker.
fn join_contact(image: &Image, invited: BrokerId) -> Result<(&NodeKey, Address), ApiError> {
    let config = image.broker_config();
    let roster = image.roster();
    let own = config.internal_listener().map(|listener| {
        (config.node_id, Address { host: listener.advertised_host.clone(), port: listener.advertised_port })
    });
    let others = image.brokers().filter(|broker| !broker.is_fenced).filter_map(|broker| {
        let is_internal = |name: &str| name.eq_ignore_ascii_case(&config.inter_broker_listener_name);
        Some((broker.id, broker.endpoints.iter().find(|endpoint| is_internal(&endpoint.listener))?.address()?))
    });
    let mut candidates = own.into_iter().chain(others).filter(|(node, _)| *node != invited);
    candidates.find_map(|(node, address)| Some((roster.key_of(node)?, address))).ok_or_else(|| {
        if roster.nodes.is_empty() && !config.has_own_certificates() {
            return invalid(
                "the cluster has no certificates of its own: start one node with --secure-nodes".to_owned(),
            );
        }
        ApiError::new(ErrorCode::LeaderNotAvailable, "no other node of the cluster's roster is running")
    })
}

fn check_admission(image: &Image, now_ms: i64, key: &NodeKey) -> Result<(), ApiError> {
    let roster = image.roster();
    let node = BrokerId(key.node_id);
    if key.key_hash.len() != HASH_BYTES || key.node_id < 0 {
        return Err(denied("the request is malformed".to_owned()));
    }

    if key.secret_hash.is_empty() {
        let is_alone = roster.nodes.iter().all(|other| other.node_id == key.node_id);
        return if is_alone {
            Ok(())
        } else {
            Err(denied("a join token is required, because other nodes already have keys".to_owned()))
        };
    }

    check_invitation(roster, now_ms, key)?;
    match roster.key_of(node) {
        Some(_) if image.is_unfenced(node) => {
            Err(ApiError::new(ErrorCode::DuplicateBrokerRegistration, format!("node {node} is running; stop it first")))
        }
        None if roster.nodes.len() >= ROSTER_NODES_MAX => {
            Err(denied(format!("the cluster already has the maximum of {ROSTER_NODES_MAX} nodes")))
        }
        Some(_) | None => Ok(()),
    }
}

fn check_invitation(roster: &Roster, now_ms: i64, key: &NodeKey) -> Result<(), ApiError> {
    if let Some(user) = roster.nodes.iter().find(|other| other.secret_hash == key.secret_hash) {
        return Err(denied(format!("the join token was already used by node {}", user.node_id)));
    }
    match roster.invitations.iter().find(|invitation| invitation.secret_hash == key.secret_hash) {
        None => Err(denied("the join token is unknown or no longer valid".to_owned())),
        Some(invitation) if invitation.end_ms <= now_ms => Err(denied("the join token has expired".to_owned())),
        Some(invitation) if invitation.node_id != key.node_id => {
            Err(denied(format!("the join token is for node {}", invitation.node_id)))
        }
        Some(_) => Ok(()),
    }
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn denied(message: String) -> ApiError {
    ApiError::new(ErrorCode::ClusterAuthorizationFailed, message)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use highwater_base::ids::{Incarnation, Offset};
    use highwater_base::time::Instant;
    use highwater_metadata::config::BrokerConfig;
    use highwater_metadata::record::BrokerChangeRecord;

    use super::super::liveness::Liveness;
    use super::super::registration::{Registration, decide_request};
    use super::*;

    const MINUTE_MS: i32 = 60_000;

    fn hash(of: u8) -> Bytes {
        vec![of; HASH_BYTES].into()
    }

    /// A cluster whose node 1 has the key 1.
    fn bootstrapped() -> Draft {
        let settings = [
            ("listeners", "INTERNAL://first:9093", "test"),
            ("listener.security.protocol.map", "INTERNAL:SSL", "test"),
        ];
        let mut draft = Draft::new(&Arc::new(Image::new(Arc::new(BrokerConfig::from_pairs(settings).unwrap()))));
        assert_eq!(admit(&mut draft, 0, (1, 1, None)), Ok(1));
        draft
    }

    fn invite_with(draft: &mut Draft, now_ms: i64, secret: u8) -> InviteNodeResponse {
        decide_invite(draft, now_ms, &InviteNodeRequest { node_id: -1, secret_hash: hash(secret), valid_ms: MINUTE_MS })
    }

    /// Returns the resulting number of keys in the roster.
    fn admit(draft: &mut Draft, now_ms: i64, (node_id, key, secret): (i32, u8, Option<u8>)) -> Result<usize, String> {
        let secret_hash = secret.map(hash).unwrap_or_default();
        let request = AdmitNodeRequest { node_id, key_hash: hash(key), secret_hash, is_passed_on: true };
        let response = decide_admit(draft, now_ms, &request);
        response.error_message.map_or(Ok(response.key_hashes.len()), Err)
    }

    #[test]
    fn an_invitation_admits_one_key_however_often_that_asks() {
        let mut draft = bootstrapped();
        let invited = invite_with(&mut draft, 0, 7);
        assert_eq!((invited.node_id, invited.host.as_str(), invited.key_hash), (2, "first", hash(1)));
        assert_eq!(admit(&mut draft, 1, (3, 2, Some(7))).unwrap_err(), "the join token is for node 2");
        assert_eq!(admit(&mut draft, 1, (2, 2, Some(7))), Ok(2));
        assert_eq!(admit(&mut draft, i64::MAX, (2, 2, Some(7))), Ok(2));
        assert_eq!(admit(&mut draft, 1, (2, 3, Some(7))).unwrap_err(), "the join token was already used by node 2");
    }

    #[test]
    fn nobody_is_admitted_without_an_open_invitation() {
        let mut draft = bootstrapped();
        invite_with(&mut draft, 0, 7);
        assert_eq!(
            admit(&mut draft, 1, (2, 2, None)).unwrap_err(),
            "a join token is required, because other nodes already have keys"
        );
        assert_eq!(admit(&mut draft, 1, (2, 2, Some(8))).unwrap_err(), "the join token is unknown or no longer valid");
        assert_eq!(admit(&mut draft, MINUTE_MS.into(), (2, 2, Some(7))).unwrap_err(), "the join token has expired");
    }

    #[test]
    fn an_unregistered_node_gets_back_neither_its_key_nor_its_id_even_if_the_clock_goes_back() {
        let mut draft = bootstrapped();
        invite_with(&mut draft, 100, 7);
        admit(&mut draft, 100, (2, 2, Some(7))).unwrap();
        revoke(&mut draft, 5, BrokerId(2));
        assert_eq!(draft.image().roster().version, 101);
        assert_eq!(admit(&mut draft, 6, (2, 2, Some(7))).unwrap_err(), "the join token is unknown or no longer valid");
        assert_eq!(invite_with(&mut draft, 6, 8).node_id, 3);
    }

    #[test]
    fn a_revoked_node_is_removed_while_it_runs_and_cannot_register_again() {
        let mut draft = bootstrapped();
        invite_with(&mut draft, 0, 7);
        admit(&mut draft, 0, (2, 2, Some(7))).unwrap();
        invite_with(&mut draft, 0, 8);
        let registration =
            Registration { broker: BrokerId(2), ..Registration::new(&BrokerConfig::default(), Incarnation(2), 2) };
        let register = |draft: &mut Draft| {
            let request = registration.to_request("");
            decide_request(draft, &Liveness::default(), Instant::default(), &request).error_code
        };
        assert_eq!(register(&mut draft), 0);
        brokers::apply_change(
            &mut draft,
            BrokerChangeRecord { broker_id: 2, is_fenced: Some(false), ..Default::default() },
        );

        let mut revoke = |node_id| decide_revoke(&mut draft, 1, &RevokeNodeRequest { node_id }).error_message;
        assert_eq!(revoke(2), None);
        assert_eq!(revoke(2).unwrap(), "node 2 is not registered");
        assert_eq!(revoke(1).unwrap(), "node 1 is the only node of the cluster");
        assert_eq!(register(&mut draft), ErrorCode::ClusterAuthorizationFailed.code());
        assert!(draft.image().broker(BrokerId(2)).is_none());
        assert_eq!(admit(&mut draft, 1, (3, 3, Some(8))).unwrap_err(), "the join token is unknown or no longer valid");
    }

    #[test]
    fn open_invitations_are_bounded_and_those_that_are_over_make_room() {
        let mut draft = bootstrapped();
        let given = (0..=u8::MAX).filter(|secret| invite_with(&mut draft, 0, *secret).error_code == 0).count();
        assert_eq!(given, INVITATIONS_MAX);
        assert_eq!(invite_with(&mut draft, MINUTE_MS.into(), 0).node_id, 2);
    }

    #[test]
    fn the_roster_survives_a_snapshot() {
        let mut draft = bootstrapped();
        invite_with(&mut draft, 0, 7);
        let image = draft.image();
        let restored = Image::from_snapshot(Arc::clone(image.broker_config()), Offset(0), &image.to_records());
        assert_eq!(restored.roster(), image.roster());
    }
}
