//! Stores an invitation as a SCRAM credential of the member's user.
//!
//! An open invitation is a *placeholder*: a credential for the hash that the member will not use, whose password nobody
//! knows. Its salt holds the invitation's expiry and digest. Claiming it is one request that deletes the placeholder
//! and sets the member's password for the other hash. The controller changes a user atomically, and rejects the
//! deletion of what is gone, so of any number of claims on any brokers exactly one succeeds.
//!
//! SCRAM reveals a salt to anybody. The digest covers a random secret, so it is of no use.

use highwater_client_machine::admin;
use highwater_core::metadata::Image;
use highwater_platform::messages::Invitation;
use highwater_security::sasl::{Credential, Hash, Mechanism};
use highwater_wire::AlterUserScramCredentialsRequest;
use highwater_wire::alter_user_scram_credentials::ScramCredentialUpsertion;
use ring::digest::{SHA256, digest};

/// What the salt of a placeholder starts with.
const OPEN: &[u8] = b"invited:";
/// What the salt of a member's password starts with.
const CLAIMED: &[u8] = b"claimed:";
/// The most expired invitations that one request deletes.
const EXPIRED_MAX: usize = 100;

/// How far a genuine invitation has got.
#[derive(Clone)]
pub(super) enum Progress {
    /// It is unused, and has a placeholder for this hash.
    Open(Hash),
    /// It was claimed with the password of this credential.
    Claimed(Credential),
}

impl Progress {
    /// `None` if the invitation was never issued, or was changed or revoked.
    pub fn of(image: &Image, invitation: &Invitation) -> Option<Self> {
        let with = |state| {
            let salt = salt(state, invitation);
            credentials(image, &invitation.user).find(|credential| credential.salt == salt)
        };
        with(CLAIMED).cloned().map(Self::Claimed).or_else(|| Some(Self::Open(with(OPEN)?.hash)))
    }
}

/// Creates the placeholder for a member that will authenticate with `mechanism`.
pub(super) fn issue(invitation: &Invitation, mechanism: Mechanism, random: &str) -> AlterUserScramCredentialsRequest {
    let hash = if mechanism == Mechanism::Scram(Hash::Sha256) { Hash::Sha512 } else { Hash::Sha256 };
    let salt = salt(OPEN, invitation);

    // Nobody is to authenticate with it, so it needs none of the slow iterations.
    let salted = hash.salted(random.as_bytes(), &salt, 1);
    replace(None, upsertion(invitation, hash, salt, salted))
}

/// Replaces the placeholder by a password. It takes some milliseconds.
pub(super) fn claim(invitation: &Invitation, placeholder: Hash, password: &str) -> AlterUserScramCredentialsRequest {
    let hash = if placeholder == Hash::Sha256 { Hash::Sha512 } else { Hash::Sha256 };
    let salt = salt(CLAIMED, invitation);
    let salted = hash.salted(password.as_bytes(), &salt, *Credential::ITERATIONS.start());

    replace(Some(placeholder), upsertion(invitation, hash, salt, salted))
}

/// Whether a claim had this password. It takes some milliseconds.
pub(super) fn has_password(credential: &Credential, password: &str) -> bool {
    let derived = Credential::of_password(credential.hash, &password.into(), credential.salt.clone());
    derived.stored_key == credential.stored_key
}

/// Whether a user stems from an invitation.
pub(super) fn was_invited(image: &Image, user: &str) -> bool {
    credentials(image, user).any(|credential| credential.salt.starts_with(OPEN) || credential.salt.starts_with(CLAIMED))
}

/// Deletes the placeholders that have expired, if there are any.
pub(super) fn delete_expired(image: &Image, now_ms: i64) -> Option<AlterUserScramCredentialsRequest> {
    let end_ms = |salt: &[u8]| Some(i64::from_be_bytes(*salt.strip_prefix(OPEN)?.first_chunk()?));
    let mut requests = image
        .access()
        .credentials()
        .filter(|(_, credential)| end_ms(&credential.salt).is_some_and(|end_ms| end_ms <= now_ms))
        .map(|(user, credential)| admin::users::delete(user, [credential.hash.code()]))
        .take(EXPIRED_MAX);

    let mut combined = requests.next()?;
    combined.deletions.extend(requests.flat_map(|request| request.deletions));
    Some(combined)
}

pub(super) fn credentials<'a>(image: &'a Image, user: &'a str) -> impl Iterator<Item = &'a Credential> {
    Hash::ALL.into_iter().filter_map(|hash| image.access().credential(user, hash))
}

fn salt(state: &[u8], invitation: &Invitation) -> Vec<u8> {
    let json = serde_json::to_vec(invitation).expect("it has texts and numbers");
    [state, &invitation.end_ms.to_be_bytes(), digest(&SHA256, &json).as_ref()].concat()
}

/// Sets one credential of a user, and in the same change deletes another.
fn replace(old: Option<Hash>, new: ScramCredentialUpsertion) -> AlterUserScramCredentialsRequest {
    let mut request = admin::users::delete(&new.name, old.map(Hash::code));
    request.upsertions.push(new);
    request
}

fn upsertion(invitation: &Invitation, hash: Hash, salt: Vec<u8>, salted: Vec<u8>) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion {
        name: invitation.user.clone(),
        mechanism: hash.code(),
        iterations: Credential::ITERATIONS.start().cast_signed(),
        salt: salt.into(),
        salted_password: salted.into(),
    }
}
