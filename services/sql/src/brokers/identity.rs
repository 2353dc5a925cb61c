//! The credentials with which a statement reaches the brokers and other services.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use highwater_client::Connector;
use highwater_client_machine::ClientConfig;
use highwater_fair_pool::Holder;
use highwater_http_access::{BootstrapOrder, Callers, VerdictCache};
use highwater_http_client::{Credentials, Endpoint};
use highwater_sql_engine::{Error, Result};
use highwater_sql_syntax::fail;

use super::Context;

/// Whose credentials a statement runs with.
#[derive(Clone)]
pub(crate) struct Identity {
    /// Whose shares it uses, and whom the audit log names.
    pub user: Holder,
    /// Where the caller is.
    pub address: IpAddr,
    /// For a server's caller: that address, after those for which it has forwarded the request.
    pub(super) origins: Vec<IpAddr>,
    /// Whether the brokers have said who `user` is.
    pub(super) is_identified: bool,
    client: Arc<dyn Fn() -> Result<(ClientConfig, Connector), highwater_client::Error> + Send + Sync>,
    /// The `Authorization` header with a user's Kafka credentials, for other services.
    pub(super) authorization: Option<Credentials>,
    /// For a server's caller: the permissions that lookups have lately been granted.
    pub(super) lookup_permissions: Option<VerdictCache>,
    /// For a server's caller: the order in which its sessions try the brokers.
    bootstrap_order: Option<BootstrapOrder>,
}

impl Identity {
    /// A caller whom the server has authenticated.
    pub fn of(callers: &Callers, caller: &highwater_http_access::Caller, address: IpAddr, origins: &[IpAddr]) -> Self {
        Self {
            user: caller.user.clone(),
            address,
            origins: origins.to_vec(),
            is_identified: caller.has_check_access,
            client: Arc::new(callers.client(&caller.login, origins)),
            authorization: Some(Credentials::of(&caller.login)),
            lookup_permissions: Some(caller.verdicts.clone()),
            bootstrap_order: Some(callers.bootstrap_order().clone()),
        }
    }

    /// The user of a shell, whose Kafka credentials also go to the registry and to Connect.
    pub fn of_shell(context: &Context) -> Result<Self> {
        let (client, _) = context.own.client()?;
        Ok(Self { authorization: client.login.as_ref().map(Credentials::of), ..context.own.clone() })
    }

    /// The process itself, with the credentials in its client keys.
    pub(super) fn of_service(keys: highwater_client::Config) -> Self {
        Self {
            user: Holder::anonymous(),
            address: Ipv4Addr::UNSPECIFIED.into(),
            origins: Vec::new(),
            is_identified: false,
            client: Arc::new(move || keys.resolve()),
            authorization: None,
            lookup_permissions: None,
            bootstrap_order: None,
        }
    }

    /// The same credentials for a caller who needs none of its own.
    pub fn lent_to(&self, address: IpAddr) -> Self {
        Self { address, ..self.clone() }
    }

    /// The same credentials for the server's part of a caller's statement, which tries a failed broker last too.
    pub(super) fn with_bootstrap_order_of(&self, caller: &Self) -> Self {
        Self { bootstrap_order: caller.bootstrap_order.clone(), ..self.clone() }
    }

    /// Whether this is a server's caller, and not the process itself or the user of a shell.
    pub(super) fn is_remote(&self) -> bool {
        self.lookup_permissions.is_some()
    }

    /// The value of `current_user`: the principal without its type, or else the user of the credentials.
    pub fn name(&self) -> String {
        let login = self.client().ok().and_then(|(client, _)| client.login);
        match login {
            Some(login) if !self.is_remote() => login.user,
            _ => self.user.principal.to_string().trim_start_matches("User:").to_owned(),
        }
    }

    /// The configuration of a Kafka client with these credentials.
    pub fn client(&self) -> Result<(ClientConfig, Connector)> {
        let (mut config, connector) = (self.client)().map_err(Error::new)?;
        if let Some(order) = &self.bootstrap_order {
            order.sort(&mut config.bootstrap);
        }
        Ok((config, connector))
    }

    /// Sends JSON to another service, as this caller.
    pub fn send(&self, to: &Endpoint, method: &str, path: &str, body: Option<Vec<u8>>) -> Result<(u16, Vec<u8>)> {
        // An endpoint is private if its requests are encrypted or stay on this machine.
        if self.is_remote() && !to.is_private() {
            fail!("{} would get the caller's credentials without TLS", to.url());
        }

        let mut headers = vec![("Content-Type", "application/json")];
        let (forwarded_for, origins) = highwater_http::forwarded_for(&self.origins);
        if self.is_remote() {
            headers.push((forwarded_for, &origins));
        }
        if to.is_private()
            && let Some(header) = &self.authorization
        {
            headers.push(("Authorization", header.expose()));
        }
        to.send(method, path, &headers, body.as_deref())
            .map_err(|error| Error::new(format_args!("cannot reach {}: {error}", to.url())))
    }
}
