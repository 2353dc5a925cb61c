//! What `highwater dev` does once its broker runs: it configures and starts the others, and prints their addresses.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_base::config::TlsConfig;
use highwater_client::keys::Security;
use highwater_client_machine::Login;
use highwater_client_options::login;
use highwater_http_client::{Endpoint, FetchError};
use highwater_platform::messages::{Describe, Invite, Revoke, Role};
use highwater_platform::{Kind, URL_KEY, property_line};
use highwater_program::terminal::table::print_line;
use highwater_security::Secret;
use highwater_text::properties;
use serde_json::json;

use super::program::{self, Program};
use super::{Installed, Ports, address, failed, shop, url};
use crate::error::CliError;
use crate::json;

const CONNECT_GROUP: &str = "_connect";
const TOKEN_VALID_MS: i32 = 60_000;

/// Where the programs are, and how their clients reach them.
#[derive(Clone)]
pub(super) struct Platform {
    pub dir: PathBuf,
    pub ports: Ports,
    /// The keys of a Kafka client, with the administrator's credentials if it needs any.
    pub client: BTreeMap<String, String>,
    pub login: Option<Login>,
    /// Set with `--secure`.
    tls: Option<TlsConfig>,
}

impl Platform {
    pub fn new(dir: PathBuf, ports: Ports, has_passwords: bool) -> Result<Self, CliError> {
        let mut client = BTreeMap::new();
        if has_passwords {
            let text = fs::read_to_string(dir.join("broker/admin.properties"))
                .map_err(failed("read admin.properties; use a new --dir for --passwords or --secure"))?;
            client.extend(properties::parse(&text));
        }
        client.insert("bootstrap.servers".to_owned(), address(ports.kafka));

        let Security { tls, sasl } = Security::of(&client).map_err(CliError::Failed)?;
        let login = sasl.as_ref().map(login::of).transpose().map_err(CliError::Failed)?;

        let mut platform = Self { dir, ports, client, login, tls };
        if platform.tls.is_some() {
            platform.client.insert(URL_KEY.to_owned(), platform.url(ports.http));
        }
        platform.write_keys("client", &platform.client)?;
        Ok(platform)
    }

    /// Starts a Connect worker. It is distributed, so that its connectors outlast it.
    pub fn start_connect(&self, program: &Path) -> Result<Program, CliError> {
        let keys = vec![("group.id", CONNECT_GROUP.to_owned()), ("offset.flush.interval.ms", "1000".to_owned())];
        self.start(Kind::Connect, program, keys)
    }

    pub fn start_sql(&self, program: &Path) -> Result<Program, CliError> {
        let mut keys = vec![("postgres.listener", address(self.ports.postgres))];
        if self.tls.is_none() {
            keys.push(("ksql.schema.registry.url", url(self.ports.http)));
            keys.push(("ksql.connect.url", url(self.ports.connect)));
            if let Some(Login { user, secret, .. }) = &self.login {
                keys.push(("ksql.schema.registry.basic.auth.user.info", format!("{user}:{}", secret.expose())));
            }
        }
        self.start(Kind::Sql, program, keys)
    }

    /// A client of the program at a port, with the administrator's credentials.
    pub fn endpoint(&self, port: u16, timeout: Duration) -> Result<Endpoint, FetchError> {
        Endpoint::for_login(&self.url(port), self.login.as_ref(), self.tls.as_ref(), timeout)
    }

    fn url(&self, port: u16) -> String {
        if self.tls.is_some() { format!("https://{}", address(port)) } else { url(port) }
    }

    /// With TLS a service joins the cluster. Otherwise it has the administrator's keys.
    fn start(&self, kind: Kind, program: &Path, own_keys: Vec<(&str, String)>) -> Result<Program, CliError> {
        let (subcommand, id, port, directory) = match kind {
            Kind::Connect => ("run", CONNECT_GROUP, self.ports.connect, self.dir.join("files")),
            Kind::Sql => ("serve", kind.default_id(), self.ports.sql, self.dir.clone()),
        };
        let token = self.tls.is_some().then(|| self.invite(kind, id)).transpose()?;

        let mut keys = if token.is_some() { BTreeMap::new() } else { self.client.clone() };
        keys.insert("listeners".to_owned(), self.url(port));
        keys.extend(own_keys.into_iter().map(|(key, value)| (key.to_owned(), value)));

        let flags = [subcommand.to_owned(), self.write_keys(kind.name(), &keys)?];
        let probe = self.endpoint(port, program::PROBE_TIMEOUT).map_err(|error| CliError::Failed(error.to_string()))?;
        Program::start(kind.name(), program, &flags, &self.dir, &directory, probe, token)
    }

    /// A token for a service. It replaces the member of an earlier run, whose ports may have been others.
    fn invite(&self, kind: Kind, id: &str) -> Result<Secret, CliError> {
        let broker =
            highwater_platform::Platform::new(&self.url(self.ports.http), self.login.as_ref(), self.tls.as_ref())?;
        for member in broker.call(&Describe {})?.members {
            if member.kind == kind && member.id == id {
                broker.call(&Revoke { user: member.user })?;
            }
        }

        let role = Role { kind, id: id.to_owned(), hosts: Vec::new(), topics: Vec::new() };
        Ok(broker.call(&Invite { role, valid_ms: TOKEN_VALID_MS })?.to_text())
    }

    /// Writes keys into a file, since a password must not be in a command line.
    fn write_keys(&self, name: &str, keys: &BTreeMap<String, String>) -> Result<String, CliError> {
        let path = self.dir.join(format!("{name}.properties"));
        let text: String = keys.iter().map(|(key, value)| property_line(key, value)).collect();
        program::write_private(&path, &text).map_err(failed("write into the directory"))?;
        Ok(path.display().to_string())
    }

    /// Prints the addresses and the passwords. Only the demo has a guest.
    pub fn report(
        &self,
        as_json: bool,
        installed: &Installed,
        guest_password: Option<&str>,
        took: Duration,
    ) -> Result<(), CliError> {
        let Ports { kafka, http, metrics, connect, sql, postgres } = self.ports;
        let mut users = Vec::new();
        if let Some(admin) = &self.login {
            users.push((&*admin.user, admin.secret.expose()));
            users.extend(guest_password.map(|password| (shop::GUEST, password)));
        }

        // Each row has its key in JSON, its label in text, and a value if its program is installed.
        let rows = [
            ("console", "Console", Some(format!("{}/console/", self.url(http)))),
            ("kafka", "Kafka", Some(address(kafka))),
            ("http", "Registry and REST proxy", Some(self.url(http))),
            ("connect", "Connect", installed.connect.is_some().then(|| self.url(connect))),
            ("sql", "SQL", installed.sql.is_some().then(|| self.url(sql))),
            ("postgres", "SQL for psql", installed.sql.is_some().then(|| address(postgres))),
            ("metrics", "Metrics", Some(format!("{}/metrics", url(metrics)))),
            ("dir", "Data and logs", Some(self.dir.display().to_string())),
        ];

        if as_json {
            let mut all: serde_json::Value = rows.into_iter().map(|(key, _, value)| (key, value)).collect();
            all["passwords"] = json!(users.into_iter().collect::<BTreeMap<_, _>>());
            return Ok(json::print(&all)?);
        }

        for (_, label, value) in rows {
            print_line(&format!("{label:<25}{}", value.as_deref().unwrap_or("not installed")))?;
        }
        for (user, password) in users {
            let label = format!("Password of {user}");
            print_line(&format!("{label:<25}{password}"))?;
        }
        if guest_password.is_some() {
            print_line("")?;
            for line in shop::introduction(installed) {
                print_line(line)?;
            }
        }
        if !installed.is_complete() {
            print_line(&format!("\nTo get what is not installed, {}.", program::advice()))?;
        }
        Ok(print_line(&format!("\nReady after {:.1} s. Ctrl-C stops everything.", took.as_secs_f64()))?)
    }
}
