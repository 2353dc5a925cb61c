//! Both sides of SASL authentication, against each other and against the RFCs.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::{Principal, Secret};

const SHA_256: Mechanism = Mechanism::Scram(Hash::Sha256);
const SHA_512: Mechanism = Mechanism::Scram(Hash::Sha512);
/// With the letters that SCRAM escapes.
const USER: &str = "a=b,c";
/// `é` as one code point.
const PASSWORD: &str = "caf\u{e9}";

#[derive(Debug)]
struct Known;

impl Accounts for Known {
    fn user(&self, name: &str, hash: Hash) -> Option<Account> {
        let proof = Proof::Credential(Credential::of_password(hash, &PASSWORD.into(), b"pepper".to_vec()));
        (name == USER).then(|| Account { identity: Identity::of(Principal::user(name)), proof })
    }

    fn newest_hash(&self, _: &str) -> Hash {
        Hash::Sha256
    }

    fn token(&self, id: &str) -> Option<Account> {
        let identity = Identity { principal: Principal::user("owner"), has_token: true, expires_ms: Some(7) };
        (id == "id").then(|| Account { identity, proof: Proof::Password(token_password(b"hmac")) })
    }

    fn bearer(&self) -> Option<(Arc<BearerRules>, Arc<dyn SigningKeys>)> {
        let (issuer, scope_claim, user_claim) = Default::default();
        let rules = BearerRules {
            issuer,
            audiences: Vec::new(),
            scopes: Vec::new(),
            scope_claim,
            user_claim,
            clock_skew: Duration::ZERO,
        };
        Some((Arc::new(rules), Arc::new(Self)))
    }

    fn salt(&self, name: &str, _: Hash) -> Vec<u8> {
        name.into()
    }
}

impl SigningKeys for Known {
    fn check(&self, token: &Secret, _: &BearerRules, _: i64) -> Result<(String, i64), TokenError> {
        if token.expose() == "signed" { Ok(("bearer".to_owned(), 7)) } else { Err(TokenError::Signature) }
    }
}

fn step(exchange: Exchange, message: &[u8]) -> Step {
    match exchange.step(message, &Known, &mut Nonces::new(b"broker"), 0) {
        Step::Slow(check) => check.run(),
        step => step,
    }
}

fn login(mechanism: Mechanism, user: &str, secret: &str) -> Login {
    Login { mechanism, user: user.into(), secret: secret.into(), is_token: false }
}

fn authenticate(login: &Login) -> Result<Identity, Failure> {
    let (mut attempt, mut message) = login.begin("nonce".into());
    let mut exchange = Exchange::new(login.mechanism);
    loop {
        match step(exchange, &message) {
            Step::Challenge(next, reply) => {
                (exchange, (attempt, message)) = (next, attempt.step(&reply).unwrap().unwrap())
            }
            Step::Done(identity, reply) => {
                assert!(attempt.step(&reply).unwrap().is_none(), "the client trusts the broker too");
                return Ok(identity);
            }
            Step::Failed(failure) => return Err(failure),
            Step::Slow(_) => panic!("a check ends the authentication"),
        }
    }
}

#[test]
fn only_the_password_as_it_was_typed_authenticates() {
    for mechanism in [Mechanism::Plain, SHA_256, SHA_512] {
        assert_eq!(authenticate(&login(mechanism, USER, PASSWORD)), Ok(Identity::of(Principal::user(USER))));
        for wrong in ["", "cafe\u{301}"] {
            assert_eq!(authenticate(&login(mechanism, USER, wrong)), Err(Failure::WrongPassword(USER.into())));
        }
        assert_eq!(authenticate(&login(mechanism, "bob", PASSWORD)), Err(Failure::UnknownUser("bob".into())));
    }
}

#[test]
fn the_client_says_what_rfc_7677_has() {
    let (attempt, first) = login(SHA_256, "user", "pencil").begin("rOprNGfwEbeRWgbNEkqO".into());
    assert_eq!(first, b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
    let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let (attempt, last) =
        attempt.step(format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096").as_bytes()).unwrap().unwrap();
    assert_eq!(last, format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=").as_bytes());
    assert!(attempt.step(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").unwrap().is_none());
}

#[test]
fn the_client_trusts_no_broker_that_lacks_the_credential() {
    let begin = || login(SHA_256, USER, PASSWORD).begin("a".into()).0;
    assert_eq!(begin().step(b"r=ab,s=c2FsdA==,i=1").unwrap_err(), LoginError::Iterations(1));
    assert_eq!(begin().step(b"r=other,s=c2FsdA==,i=4096").unwrap_err(), LoginError::Malformed);
    let (attempt, _) = begin().step(b"r=ab,s=c2FsdA==,i=4096").unwrap().unwrap();
    assert_eq!(attempt.step(b"v=AAAA").unwrap_err(), LoginError::Impostor);
}

#[test]
fn an_unknown_user_is_challenged_like_a_known_one() {
    let Step::Challenge(_, challenge) = step(Exchange::new(SHA_256), b"n,,n=bob,r=a") else { panic!("it is rejected") };
    assert!(challenge.ends_with(b",s=Ym9i,i=4096"));
}

#[test]
fn a_proof_cannot_be_replayed_in_another_exchange() {
    let (attempt, first) = login(SHA_256, USER, PASSWORD).begin("a".into());
    let mut nonces = Nonces::new(b"broker");
    let mut challenge = || match Exchange::new(SHA_256).step(&first, &Known, &mut nonces, 0) {
        Step::Challenge(exchange, reply) => (exchange, reply),
        other => panic!("{other:?}"),
    };
    let (_, last) = attempt.step(&challenge().1).unwrap().unwrap();
    assert!(matches!(step(challenge().0, &last), Step::Failed(Failure::Malformed)));
}

#[test]
fn a_delegation_token_acts_for_its_owner() {
    let token = |id, hmac: &str| authenticate(&Login::of_token(SHA_512, id, hmac.as_bytes()));
    assert_eq!(token("id", "hmac"), Ok(Known.token("id").unwrap().identity));
    assert_eq!(token("id", "guess"), Err(Failure::WrongPassword("id".into())));
    assert_eq!(token(USER, "hmac"), Err(Failure::UnknownToken(USER.into())));
}

#[test]
fn messages_that_follow_no_mechanism_are_rejected() {
    let long = format!("n,,n=a,r={}", "x".repeat(5000));
    for mechanism in [Mechanism::Plain, SHA_256, Mechanism::OAuthBearer] {
        for message in [&b""[..], b"\xff", b"\0\0", b"n,,", b"p=tls-unique,,n=a,r=b", b"n,,n=,r=b", long.as_bytes()] {
            assert!(matches!(step(Exchange::new(mechanism), message), Step::Failed(Failure::Malformed)), "{message:?}");
        }
    }
    for (mechanism, message) in [(Mechanism::Plain, "root\0bob\0x"), (SHA_256, "n,a=root,n=bob,r=x")] {
        assert!(matches!(step(Exchange::new(mechanism), message.as_bytes()), Step::Failed(Failure::Impersonation(_))));
    }
}

#[test]
fn a_bearer_token_names_its_user_and_ends_its_session() {
    let identity = Identity { expires_ms: Some(7), ..Identity::of(Principal::user("bearer")) };
    assert_eq!(authenticate(&login(Mechanism::OAuthBearer, "root", "signed")), Ok(identity));
    assert_eq!(authenticate(&login(Mechanism::OAuthBearer, "", "forged")), Err(TokenError::Signature.into()));
}

#[test]
fn a_rejected_token_gets_the_error_challenge_of_rfc_7628_and_no_second_try() {
    let first = |token| login(Mechanism::OAuthBearer, "", token).begin(String::new());
    let (attempt, forged) = first("forged");
    let Step::Challenge(exchange, error) = step(Exchange::new(Mechanism::OAuthBearer), &forged) else { panic!() };
    assert_eq!(error, br#"{"status":"invalid_token"}"#);
    assert_eq!(attempt.step(&error).unwrap().unwrap().1, [1]);
    assert!(matches!(step(exchange, &first("signed").1), Step::Failed(Failure::Bearer(TokenError::Signature))));
}
