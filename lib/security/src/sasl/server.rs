//! The broker's side of SASL authentication.

use std::fmt;
use std::sync::Arc;

use super::oauth;
use super::scram::{self, ClientFinal, ClientFirst, ServerFirst};
use super::{BearerRules, Credential, Hash, Mechanism, Nonces, SigningKeys, TokenError, USER_BYTES_MAX};
use crate::{Principal, Secret};

/// The longest message of a password mechanism. It is held until it is verified, so this bounds the memory that an
/// unauthenticated client can take.
const MESSAGE_BYTES_MAX: usize = 4096;

/// The accounts that a listener can authenticate.
pub trait Accounts {
    /// The account of a user who authenticates with a password.
    fn user(&self, name: &str, hash: Hash) -> Option<Account>;

    /// Which of a user's credentials PLAIN verifies, if the user has both: the one that was set last.
    fn newest_hash(&self, name: &str) -> Hash;

    /// The account of a delegation token that has not expired.
    fn token(&self, id: &str) -> Option<Account>;

    /// The required claims of bearer tokens, and the keys that sign them, once those are loaded.
    fn bearer(&self) -> Option<(Arc<BearerRules>, Arc<dyn SigningKeys>)>;

    /// A salt for a name that has no credential: unpredictable, but the same on every broker and every time, like a
    /// real one.
    fn salt(&self, name: &str, hash: Hash) -> Vec<u8>;
}

/// An account that can authenticate.
#[derive(Clone, Debug)]
pub struct Account {
    /// The identity that it authenticates as.
    pub identity: Identity,
    /// The secret that the client must prove.
    pub proof: Proof,
}

/// What a password is checked against.
#[derive(Clone, Debug)]
pub enum Proof {
    /// The stored credential.
    Credential(Credential),
    /// The password itself, which is salted anew for each authentication.
    Password(Secret),
}

impl Proof {
    fn into_credential(self, hash: Hash, salt: Vec<u8>) -> Credential {
        match self {
            Self::Credential(credential) => credential,
            Self::Password(password) => Credential::of_password(hash, &password, salt),
        }
    }
}

/// An authenticated identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The principal that the client acts as.
    pub principal: Principal,
    /// Whether it authenticated with a delegation token, which does not permit creating more tokens.
    pub has_token: bool,
    /// When its token expires, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
}

impl Identity {
    /// An identity whose credential does not expire.
    pub fn of(principal: Principal) -> Self {
        Self { principal, has_token: false, expires_ms: None }
    }
}

/// Why authentication failed. Shown only to the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A message is not valid at this step of the mechanism.
    #[error("a message is not valid for the SASL mechanism")]
    Malformed,
    /// The client wants to act as another user.
    #[error("{0:?} requested to act as another user")]
    Impersonation(String),
    /// The user has no credential for this mechanism.
    #[error("there is no credential of this mechanism for the user {0:?}")]
    UnknownUser(String),
    /// There is no such delegation token.
    #[error("the delegation token {0:?} does not exist, or has expired")]
    UnknownToken(String),
    /// The proof is wrong.
    #[error("the password of {0:?} is wrong")]
    WrongPassword(String),
    /// A bearer token is not accepted.
    #[error("the bearer token is rejected: {0}")]
    Bearer(#[from] TokenError),
}

/// An authentication that waits for the client's next message.
pub struct Exchange(Stage);

enum Stage {
    First(Mechanism),
    ScramFinal(Box<Challenged>),
    /// A bearer token was rejected, and the client has yet to acknowledge that.
    Rejected(TokenError),
}

/// A SCRAM exchange after the salt was sent.
struct Challenged {
    hash: Hash,
    user: String,
    account: Result<Account, Failure>,
    header: String,
    challenge: ServerFirst,
    /// The first two messages.
    transcript: String,
}

/// The result of handling a message.
#[derive(Debug)]
pub enum Step {
    /// Send these bytes, and wait for the client's next message.
    Challenge(Exchange, Vec<u8>),
    /// The next step takes a millisecond or more: too long for a thread that serves others.
    Slow(Check),
    /// The client is authenticated; send these bytes.
    Done(Identity, Vec<u8>),
    /// Authentication failed.
    Failed(Failure),
}

/// The slow part of an authentication. It is self-contained, so any thread can run it.
pub struct Check(Box<dyn FnOnce() -> Step + Send>);

type Outcome = Result<(Identity, Vec<u8>), Failure>;

impl Check {
    /// Runs the check, which completes or fails the authentication.
    pub fn run(self) -> Step {
        (self.0)()
    }
}

impl Exchange {
    /// Starts an authentication with this mechanism.
    pub fn new(mechanism: Mechanism) -> Self {
        Self(Stage::First(mechanism))
    }

    /// Why the authentication has failed, if the last challenge told the client so.
    pub fn failure(&self) -> Option<Failure> {
        match &self.0 {
            Stage::Rejected(error) => Some(error.clone().into()),
            Stage::First(_) | Stage::ScramFinal(_) => None,
        }
    }

    /// Takes the client's next message.
    pub fn step(self, message: &[u8], accounts: &impl Accounts, nonces: &mut Nonces, now_ms: i64) -> Step {
        let Ok(text) = str::from_utf8(message) else { return Step::Failed(Failure::Malformed) };
        let step = match self.0 {
            Stage::First(Mechanism::OAuthBearer) => bearer(text, accounts, now_ms),
            Stage::Rejected(error) => Err(error.into()),
            _ if text.len() > MESSAGE_BYTES_MAX => Err(Failure::Malformed),
            Stage::First(Mechanism::Plain) => plain(text, accounts),
            Stage::First(Mechanism::Scram(hash)) => scram_first(text, hash, accounts, nonces),
            Stage::ScramFinal(challenged) => challenged.finish(text),
        };
        step.unwrap_or_else(Step::Failed)
    }
}

fn plain(text: &str, accounts: &impl Accounts) -> Result<Step, Failure> {
    let [acting_as, user, password] = text.splitn(3, '\0').collect::<Vec<_>>()[..] else {
        return Err(Failure::Malformed);
    };
    check_user(user, Some(acting_as).filter(|name| !name.is_empty()))?;
    let account = [accounts.newest_hash(user)].into_iter().chain(Hash::ALL).find_map(|hash| accounts.user(user, hash));
    let (user, password, salt) = (user.to_owned(), Secret::from(password), accounts.salt(user, Hash::Sha256));
    Ok(slow(move || {
        let Some(Account { identity, proof }) = account else {
            // An unknown user takes as long as a known one.
            std::hint::black_box(Credential::of_password(Hash::Sha256, &password, salt));
            return Err(Failure::UnknownUser(user));
        };
        match proof.into_credential(Hash::Sha256, salt).has_password(password.expose().as_bytes()) {
            true => Ok((identity, Vec::new())),
            false => Err(Failure::WrongPassword(user)),
        }
    }))
}

fn bearer(text: &str, accounts: &impl Accounts, now_ms: i64) -> Result<Step, Failure> {
    let (acting_as, token) = oauth::parse_first(text).ok_or(Failure::Malformed)?;
    let (rules, keys) = accounts.bearer().ok_or(TokenError::NoKeys)?;
    let token = Secret::from(token);
    let check = move || match keys.check(&token, &rules, now_ms) {
        Ok((user, expires_ms)) => {
            let identity = Identity { expires_ms: Some(expires_ms), ..Identity::of(Principal::user(&user)) };
            check_user(&user, acting_as.as_deref()).map(|()| (identity, Vec::new())).into()
        }
        Err(error) => Step::Challenge(Exchange(Stage::Rejected(error)), oauth::REJECTION.into()),
    };
    Ok(Step::Slow(Check(Box::new(check))))
}

fn scram_first(text: &str, hash: Hash, accounts: &impl Accounts, nonces: &mut Nonces) -> Result<Step, Failure> {
    let (header, acting_as, bare) = scram::split_header(text).ok_or(Failure::Malformed)?;
    let ClientFirst { user, nonce, is_token } = ClientFirst::parse(bare).ok_or(Failure::Malformed)?;
    check_user(&user, acting_as.as_deref())?;
    let account = match is_token {
        true => accounts.token(&user).ok_or_else(|| Failure::UnknownToken(user.clone())),
        false => accounts.user(&user, hash).ok_or_else(|| Failure::UnknownUser(user.clone())),
    };
    let (salt, iterations) = match &account {
        Ok(Account { proof: Proof::Credential(credential), .. }) => (credential.salt.clone(), credential.iterations),
        Ok(_) | Err(_) => (accounts.salt(&user, hash), *Credential::ITERATIONS.start()),
    };
    let challenge = ServerFirst { nonce: format!("{nonce}{}", nonces.draw()), salt, iterations };
    let reply = challenge.to_text();
    let transcript = format!("{bare},{reply}");
    let challenged = Challenged { hash, user, account, header: header.to_owned(), challenge, transcript };
    Ok(Step::Challenge(Exchange(Stage::ScramFinal(Box::new(challenged))), reply.into()))
}

impl Challenged {
    fn finish(self, text: &str) -> Result<Step, Failure> {
        let ClientFinal { proven, header, nonce, proof } = ClientFinal::parse(text).ok_or(Failure::Malformed)?;
        // librdkafka before 2.6.1 puts its own nonce in front once more. The proof covers the real one all the same.
        if header != self.header.as_bytes() || !nonce.ends_with(&self.challenge.nonce) {
            return Err(Failure::Malformed);
        }
        let (account, transcript) = (self.account?, format!("{},{proven}", self.transcript));
        let is_slow = matches!(account.proof, Proof::Password(_));
        let check = move || {
            let credential = account.proof.into_credential(self.hash, self.challenge.salt);
            if !credential.is_proven(&transcript, &proof) {
                return Err(Failure::WrongPassword(self.user));
            }
            Ok((account.identity, scram::server_final(&credential.server_signature(&transcript)).into()))
        };
        Ok(if is_slow { slow(check) } else { check().into() })
    }
}

fn check_user(user: &str, acting_as: Option<&str>) -> Result<(), Failure> {
    if user.is_empty() || user.len() > USER_BYTES_MAX {
        return Err(Failure::Malformed);
    }
    if acting_as.is_some_and(|other| other != user) {
        return Err(Failure::Impersonation(user.to_owned()));
    }
    Ok(())
}

fn slow(check: impl FnOnce() -> Outcome + Send + 'static) -> Step {
    Step::Slow(Check(Box::new(|| check().into())))
}

impl From<Outcome> for Step {
    fn from(outcome: Outcome) -> Self {
        outcome.map_or_else(Self::Failed, |(identity, reply)| Self::Done(identity, reply))
    }
}

impl fmt::Debug for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exchange").finish_non_exhaustive()
    }
}

impl fmt::Debug for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Check").finish_non_exhaustive()
    }
}
