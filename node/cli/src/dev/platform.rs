//! What `highwater dev` does once its broker runs: it configures and starts the others, and prints their addresses.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_client::keys::Security;
use highwater_client_machine::Login;
use highwater_client_options::login;
use highwater_terminal::table::print_line;
use highwater_text::properties;
use serde_json::json;

use super::program::{self, Program};
use super::{Installed, Ports, address, failed, shop, url};
use crate::error::CliError;
use crate::json;

/// Where the programs are, and how their clients reach them.
#[derive(Clone)]
pub(super) struct Platform {
    pub dir: PathBuf,
    pub ports: Ports,
    /// The keys of a Kafka client, with the administrator's credentials if it needs any.
    pub client: BTreeMap<String, String>,
    pub login: Option<Login>,
}

impl Platform {
    pub fn new(dir: PathBuf, ports: Ports, has_passwords: bool) -> Result<Self, CliError> {
        let mut client = BTreeMap::new();
        if has_passwords {
            let text = fs::read_to_string(dir.join("broker/admin.properties"))
                .map_err(failed("read admin.properties; use a new --dir for --passwords"))?;
            client.extend(properties::parse(&text));
        }
        client.insert("bootstrap.servers".to_owned(), address(ports.kafka));

        let sasl = Security::of(&client).map_err(CliError::Failed)?.sasl;
        let login = sasl.as_ref().map(login::of).transpose().map_err(CliError::Failed)?;

        let platform = Self { dir, ports, client, login };
        platform.write_keys("client", &[])?;
        Ok(platform)
    }

    /// Starts a Connect worker. It is distributed, so that its connectors outlast it.
    pub fn start_connect(&self, program: &Path) -> Result<Program, CliError> {
        let keys =
            [("group.id", "_connect"), ("listeners", &url(self.ports.connect)), ("offset.flush.interval.ms", "1000")];
        let flags = ["run".to_owned(), self.write_keys("connect", &keys)?];
        Program::start("connect", program, &flags, &self.dir, &self.dir.join("files"), self.ports.connect)
    }

    pub fn start_sql(&self, program: &Path) -> Result<Program, CliError> {
        let listener = url(self.ports.sql);
        let postgres = address(self.ports.postgres);
        let registry = url(self.ports.http);
        let connect = url(self.ports.connect);
        let credentials = self.login.as_ref().map(|login| format!("{}:{}", login.user, login.secret.expose()));

        let mut keys = vec![
            ("listeners", &*listener),
            ("postgres.listener", &postgres),
            ("ksql.schema.registry.url", &registry),
            ("ksql.connect.url", &connect),
        ];
        if let Some(credentials) = &credentials {
            keys.push(("ksql.schema.registry.basic.auth.user.info", credentials));
        }

        let flags = ["serve".to_owned(), self.write_keys("sql", &keys)?];
        Program::start("sql", program, &flags, &self.dir, &self.dir, self.ports.sql)
    }

    /// Writes the client's keys and some more into a file, since a password must not be in a command line.
    fn write_keys(&self, name: &str, more: &[(&str, &str)]) -> Result<String, CliError> {
        let keys = self.client.iter().map(|(key, value)| (&**key, &**value)).chain(more.iter().copied());
        let path = self.dir.join(format!("{name}.properties"));
        let text: String = keys.map(|(key, value)| format!("{key}={value}\n")).collect();
        program::write_private(&path, &text).map_err(failed("write into the directory"))?;
        Ok(path.display().to_string())
    }

    /// Prints the addresses and the passwords.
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
            ("console", "Console", Some(format!("{}/console/", url(http)))),
            ("kafka", "Kafka", Some(address(kafka))),
            ("http", "Registry and REST proxy", Some(url(http))),
            ("connect", "Connect", installed.connect.is_some().then(|| url(connect))),
            ("sql", "SQL", installed.sql.is_some().then(|| url(sql))),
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
        if !installed.is_complete() {
            print_line(&format!("\nTo get what is not installed, {}.", program::ADVICE))?;
        }
        Ok(print_line(&format!("\nReady after {:.1} s. Ctrl-C stops everything.", took.as_secs_f64()))?)
    }
}
