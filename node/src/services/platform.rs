//! Serves the API with which Connect's workers and SQL servers join the cluster, and with which others find them.
//!
//! Its whole state is SCRAM credentials (`invitation`) and ACLs (`directory`), so every release can replicate it, and
//! changing it needs `Alter` on the cluster.
//!
//! Invariants:
//! * Inviting and revoking are requests of the caller, which the authorizer decides.
//! * The node acts with its own permissions only within what an invitation allows.
//! * A member does not choose the names in its certificate: they are the inviter's, or the address that it joined from.
//!   The certificate is valid only for a server, and no node accepts it.

mod directory;
mod invitation;
mod metadata;
mod permissions;

use std::net::IpAddr;
use std::rc::Rc;

use highwater_audit::{Interface, Outcome, Record};
use highwater_audit_shared::SharedJournal;
use highwater_client_machine::Address;
use highwater_core::config::{BrokerConfig, Listener};
use highwater_core::limits::INVITATION_MS_MAX;
use highwater_core::metadata::Image;
use highwater_http::{Caller, Method, Request, Response};
use highwater_platform::messages::{
    Announce, Brokers, Call, Certified, Certify, Describe, Description, Invitation, Invite, Join, Member, PREFIX,
    Revoke,
};
use highwater_platform::{Token, https_url, is_loopback};
use highwater_rest::{Failure, Host};
use highwater_security::Principal;
use highwater_security::sasl::{Hash, Mechanism, Nonces};
use slog::{Logger, info, warn};
use tokio::sync::Semaphore;

pub(super) use self::directory::Directory;
use self::invitation::Progress;
use self::metadata::Writer;
use crate::repeats::Repeats;
use crate::tls::cluster::{Authority, Files};

/// The most members whose requests are in progress.
const MEMBER_REQUESTS_MAX: usize = 16;
/// The mechanisms that a member can use, the best first.
const MECHANISMS: [Mechanism; 3] = [Mechanism::Scram(Hash::Sha512), Mechanism::Scram(Hash::Sha256), Mechanism::Plain];

/// The API through which Connect workers and SQL servers join the cluster and are found.
pub(super) struct PlatformApi {
    host: Rc<dyn Host>,
    directory: Directory,
    files: Files,
    /// This broker's HTTPS listener, if its certificate is from the cluster's CA.
    address: Option<Address>,
    turns: Semaphore,
    refusals: Repeats,
    audit: SharedJournal,
    log: Logger,
}

impl PlatformApi {
    pub fn new(
        host: Rc<dyn Host>,
        directory: Directory,
        files: Files,
        address: Option<Address>,
        audit: SharedJournal,
        log: Logger,
    ) -> Self {
        let turns = Semaphore::new(MEMBER_REQUESTS_MAX);
        Self { host, directory, files, address, turns, refusals: Repeats::default(), audit, log }
    }

    pub fn serves(request: &Request) -> bool {
        request.method == Method::Post && request.path.starts_with(PREFIX)
    }

    /// Whether a POST needs no credentials.
    pub fn is_public(request: &Request) -> bool {
        request.path.strip_prefix(PREFIX) == Some(Join::ROUTE)
    }

    pub async fn respond(&self, request: &Request) -> Response {
        let caller = &request.caller;
        let outcome = match &request.path[PREFIX.len()..] {
            _ if !self.directory.is_ready() => Err(Failure::new(503, "the broker is starting")),
            Invite::ROUTE => handle(request, |call| self.invite(caller, call)).await,
            Join::ROUTE => handle(request, |call| self.join(caller.address.to_canonical(), call)).await,
            Certify::ROUTE => handle(request, |call| self.certify(caller, call)).await,
            Announce::ROUTE => handle(request, |call| self.announce(caller, call)).await,
            Revoke::ROUTE => handle(request, |call| self.revoke(caller, call)).await,
            Describe::ROUTE => handle(request, |_: Describe| async { self.describe() }).await,
            _ => Err(Failure::new(404, "there is no such route")),
        };
        outcome.unwrap_or_else(Failure::into_response).with_header("cache-control", "no-store")
    }

    async fn invite(&self, caller: &Caller, Invite { role, valid_ms }: Invite) -> Result<Token, Failure> {
        let image = self.host.image();
        let (address, mechanism) = self.entrance(image.broker_config())?;
        permissions::check(&role).map_err(|reason| Failure::new(400, reason))?;
        if !(1..=INVITATION_MS_MAX).contains(&valid_ms) {
            return Err(Failure::new(400, format_args!("a token is valid for at most {INVITATION_MS_MAX} ms")));
        }

        let files = self.files.clone();
        let authority = blocking(move || files.authority_certificate()).await?.map_err(internal)?;
        let authority = pem::parse(authority.unwrap_or_default()).map_err(internal)?.into_contents();

        let now_ms = self.host.now().wall.0;
        let mut nonces = Nonces::new(&highwater_os::seed::<32>().map_err(internal)?);
        let user = format!("{}-{:012x}", role.kind.name(), self.host.random() >> 16);
        let invitation = Invitation { user, role, end_ms: now_ms + i64::from(valid_ms), secret: nonces.draw() };

        let mut writer = Writer::new(&self.host, Some(caller));
        writer.alter_users(invitation::issue(&invitation, mechanism, &nonces.draw())).await?;

        let role = &invitation.role;
        let detail = format!("id={}, hosts={:?}, topics={:?}", role.id, role.hosts, role.topics);
        self.audit.record(change(caller, "InviteService", &invitation.user).with_detail(detail));

        if let Some(expired) = invitation::delete_expired(&image, now_ms) {
            // Another broker may be deleting the same ones, and the next invitation tries again.
            _ = writer.alter_users(expired).await;
        }
        Ok(Token { host: address.host.clone(), port: address.port, authority, invitation })
    }

    async fn join(&self, peer: IpAddr, Join { invitation, password, addresses }: Join) -> Result<(), Failure> {
        let image = self.host.image();
        let refused = |reason| self.refuse(peer, &invitation, reason);
        let progress = Progress::of(&image, &invitation).ok_or_else(|| refused("the token is unknown"))?;
        let _turn = self.turns.try_acquire().map_err(|_| busy())?;

        if let Progress::Claimed(credential) = progress.clone() {
            let password = password.clone();
            if !blocking(move || invitation::has_password(&credential, &password)).await? {
                return Err(refused("the token was already used"));
            }
            if self.directory.member(&invitation.user).is_some() {
                return Ok(());
            }
        }
        if self.host.now().wall.0 >= invitation.end_ms {
            return Err(refused("the token has expired"));
        }

        let member = new_member(&invitation, peer, &addresses)?;
        let mut writer = Writer::new(&self.host, None);
        if let Progress::Open(placeholder) = progress {
            let invitation = invitation.clone();
            let claim = blocking(move || invitation::claim(&invitation, placeholder, &password)).await?;
            // If another request has claimed it meanwhile, the retry finds out whether that had the same password.
            writer.alter_users(claim).await.map_err(|failure| Failure::new(503, failure.message))?;
        }

        // The entry comes last, since it marks the join as complete.
        writer.create_acls(permissions::of(&invitation.user, &invitation.role)).await?;
        writer.create_acls(vec![directory::entry(&member)]).await?;
        self.log_joined(&image, &member, peer);
        Ok(())
    }

    async fn certify(&self, caller: &Caller, Certify { public_key }: Certify) -> Result<Certified, Failure> {
        let member = self.member(caller)?;
        let brokers = self.brokers()?;
        let _turn = self.turns.try_acquire().map_err(|_| busy())?;
        let public_key = rcgen::SubjectPublicKeyInfo::from_pem(&public_key);
        let public_key = public_key.map_err(|error| Failure::new(400, format_args!("the public key: {error}")))?;

        let image = self.host.image();
        let config = image.broker_config();
        let lifetime = config.tls[&shared_listener(config).name].certificate_lifetime;
        let files = self.files.clone();
        let Member { user, hosts, .. } = member.clone();
        let sign = move || Authority::read(&files)?.certify(&public_key, &user, hosts, lifetime);
        let certificate = blocking(sign).await?.map_err(internal)?.pem();

        let lifetime_ms = lifetime.as_millis().try_into().expect("a lifetime is at most a year");
        Ok(Certified { certificate, lifetime_ms, member, brokers })
    }

    async fn announce(&self, caller: &Caller, Announce { port }: Announce) -> Result<(), Failure> {
        let member = Member { port: Some(port), ..self.member(caller)? };
        let _turn = self.turns.try_acquire().map_err(|_| busy())?;
        let members = self.directory.members();

        // The new entry precedes the deletion of the old, so that the member never has none.
        let mut writer = Writer::new(&self.host, None);
        if !members.contains(&member) {
            writer.create_acls(vec![directory::entry(&member)]).await?;
        }
        for old in members.iter().filter(|old| old.user == member.user && **old != member) {
            writer.delete_acls(&old.user, Some(directory::entry(old).resource_name)).await?;
        }
        Ok(())
    }

    /// Deleting the user stops new connections and a repeated join. Deleting the ACLs disarms the open connections.
    async fn revoke(&self, caller: &Caller, Revoke { user }: Revoke) -> Result<(), Failure> {
        let image = self.host.image();
        if !directory::has_entry(&image, &user) && !invitation::was_invited(&image, &user) {
            return Err(Failure::new(404, "no service has this user; see `highwater cluster services`"));
        }

        let mut writer = Writer::new(&self.host, Some(caller));
        writer.delete_user(&image, &user).await?;
        writer.delete_acls(&user, None).await?;
        self.audit.record(change(caller, "RevokeService", &user));
        Ok(())
    }

    fn describe(&self) -> Result<Description, Failure> {
        Ok(Description { brokers: self.brokers()?, members: self.directory.members().to_vec() })
    }

    /// The metadata has no HTTP ports, so the other brokers are taken to have the same one as this broker.
    fn brokers(&self) -> Result<Brokers, Failure> {
        let image = self.host.image();
        let (own, mechanism) = self.entrance(image.broker_config())?;
        let addresses = client_addresses(&image);

        let mut urls = vec![https_url(&own.host, own.port)];
        for url in addresses.iter().map(|address| https_url(&address.host, own.port)) {
            if !is_loopback(&own.host) && !urls.contains(&url) {
                urls.push(url);
            }
        }

        let bootstrap: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        Ok(Brokers { bootstrap: bootstrap.join(","), http: urls.join(","), mechanism: mechanism.name().to_owned() })
    }

    /// Where and how members authenticate, if this broker can have any.
    fn entrance(&self, config: &BrokerConfig) -> Result<(&Address, Mechanism), Failure> {
        let enabled = &config.access.logins[&shared_listener(config).name].mechanisms;
        let mechanism = MECHANISMS.into_iter().find(|mechanism| enabled.contains(mechanism));

        self.address.as_ref().zip(mechanism).filter(|_| config.access.policy.is_some()).ok_or_else(|| {
            let needs = "ACLs, passwords, and HTTPS with a certificate from the cluster's own CA";
            Failure::new(501, format_args!("services can join only a cluster with {needs}, as `serve --secure` has"))
        })
    }

    fn member(&self, caller: &Caller) -> Result<Member, Failure> {
        let member = caller.principal.name().and_then(|user| self.directory.member(user));
        member.ok_or_else(|| {
            let reason = "the caller is not a service that has joined the cluster";
            let denial =
                Record::new(Interface::Http, &caller.principal, caller.address, "ActAsService", Outcome::Denied);
            self.audit.record(denial.with_detail(reason));
            Failure::new(403, reason)
        })
    }

    /// Only the log has the reason.
    fn refuse(&self, peer: IpAddr, invitation: &Invitation, reason: &str) -> Failure {
        if let Some(left_out) = self.refusals.count(tokio::time::Instant::now(), format!("{peer} {reason}")) {
            warn!(self.log, "service refused"; "peer" => %peer, "reason" => reason, "left_out" => left_out);
        }
        self.audit.record(Record::unauthenticated(Interface::Http, Some(&invitation.user), peer, reason.to_owned()));

        let remedy = format!("create a new one with `highwater cluster invite --{}`", invitation.role.kind.name());
        Failure::new(403, format_args!("the --join token is used, expired or unknown; {remedy}"))
    }

    fn log_joined(&self, image: &Image, member: &Member, peer: IpAddr) {
        info!(self.log, "service joined"; "user" => &member.user, "hosts" => member.hosts.join(","), "peer" => %peer);
        let join =
            Record::new(Interface::Http, &Principal::user(&member.user), peer, "JoinService", Outcome::Succeeded);
        self.audit.record(join.on("User", &member.user).with_detail(format!("hosts={}", member.hosts.join(","))));

        let is_shared = |broker: &Address| member.hosts.contains(&broker.host) && !is_loopback(&broker.host);
        if client_addresses(image).iter().any(is_shared) {
            warn!(self.log, "a service shares a broker's host, so its certificate is valid for that broker's address";
                "user" => &member.user);
        }
    }
}

async fn handle<C: Call, F>(request: &Request, handler: impl FnOnce(C) -> F) -> Result<Response, Failure>
where
    F: Future<Output = Result<C::Response, Failure>>,
{
    // The parser's error may quote a secret.
    let call = serde_json::from_slice(&request.body).map_err(|_| Failure::new(400, "the request is malformed"))?;
    Ok(Response::json(200, "application/json", &handler(call).await?))
}

/// The audit record of what a caller has done to a member.
fn change(caller: &Caller, operation: &str, user: &str) -> Record {
    Record::new(Interface::Http, &caller.principal, caller.address, operation, Outcome::Succeeded).on("User", user)
}

/// The member that an invitation makes of a peer whose local addresses are `addresses`.
fn new_member(invitation: &Invitation, peer: IpAddr, addresses: &[IpAddr]) -> Result<Member, Failure> {
    let Invitation { user, role, .. } = invitation;
    if role.hosts.is_empty() && !addresses.contains(&peer) {
        let remedy = "create a token with --host and the name by which others reach this machine";
        return Err(Failure::new(400, format_args!("the request came through a proxy or NAT at {peer}; {remedy}")));
    }

    let hosts = if role.hosts.is_empty() { vec![peer.to_string()] } else { role.hosts.clone() };
    Ok(Member { user: user.clone(), kind: role.kind, id: role.id.clone(), hosts, port: None })
}

fn shared_listener(config: &BrokerConfig) -> &Listener {
    &config.listeners[config.http.security_listener]
}

/// Each broker's address on the listener that members use.
fn client_addresses(image: &Image) -> Vec<Address> {
    let listener = &shared_listener(image.broker_config()).name;
    image.brokers().filter_map(|broker| broker.endpoint(listener)?.address()).collect()
}

async fn blocking<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    tokio::task::spawn_blocking(job).await.map_err(internal)
}

fn internal(error: impl std::fmt::Display) -> Failure {
    Failure::new(500, error)
}

fn busy() -> Failure {
    Failure::new(429, format_args!("{MEMBER_REQUESTS_MAX} requests of services are in progress"))
}
