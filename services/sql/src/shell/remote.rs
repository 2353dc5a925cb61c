//! The shell's client of a server's REST API. Properties and variables stay in the shell, and go with each request.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read};
use std::time::Duration;

use highwater_base::config::TlsConfig;
use highwater_client::keys::Security;
use highwater_client_options::login;
use highwater_http_client::{Credentials, Endpoint};
use highwater_program::failure::{Failure, invalid};
use highwater_sql_engine::{Columns, Entity, Error, Outcome, Output, Piece, Result, Sandbox, Session, Type};
use highwater_sql_expr::json;
use highwater_sql_syntax::ast::Statement;
use highwater_sql_syntax::fail;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::brokers::Brokers;
use crate::config::Config;
use crate::rest::PROGRESS_HEADER;

/// The request timeout is practically unlimited, since a push query has no end.
const TIMEOUT: Duration = Duration::from_secs(365 * 86_400);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const INFO_TIMEOUT: Duration = Duration::from_secs(15);
const LINE_BYTES_MAX: u64 = 256 << 20;

pub(super) struct Remote {
    endpoint: Endpoint,
    tls: Option<TlsConfig>,
    /// The sequence number of this shell's last catalog change. A server waits for it before it runs a request.
    sequence: u64,
}

/// A line of `/query-stream` that is not a row.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Control<'a> {
    column_names: Option<Vec<String>>,
    #[serde(default)]
    column_types: Vec<Type>,
    progress: Option<[u64; 2]>,
    warning: Option<String>,
    #[serde(borrow)]
    deleted: Option<Vec<&'a RawValue>>,
    message: Option<String>,
}

impl Remote {
    pub fn new(url: &str, user: Option<&str>, config: &Config) -> Result<Self, Failure> {
        let tls = config.tls()?;
        let endpoint = Endpoint::new(url, tls.as_ref(), TIMEOUT)
            .map_err(|error| Failure::usage(format_args!("--server: {error}")))?;
        let credentials = match user {
            Some(user) => Some(credentials_of_user(user, &endpoint)?),
            None => credentials_of_config(config, &endpoint)?,
        };
        Ok(Self { endpoint: endpoint.with_credentials(credentials), tls, sequence: 0 })
    }

    pub fn url(&self) -> &str {
        self.endpoint.url()
    }

    /// Whether a SQL server listens at the URL, healthy or not. No credentials are sent.
    pub fn responds(&self) -> bool {
        let Ok(server) = Endpoint::new(self.url(), None, PROBE_TIMEOUT) else { return false };
        let Ok((_, body)) = server.send("GET", "/healthcheck", &[], None) else { return false };
        serde_json::from_slice::<Value>(&body).is_ok_and(|health| health["isHealthy"].is_boolean())
    }

    /// Whether the server accepts the user, and uses the same Kafka cluster as `brokers`.
    pub fn shares_cluster_with(&self, brokers: &Brokers) -> bool {
        let Some((200, body)) = self.info() else { return false };

        let info: Value = serde_json::from_slice(&body).unwrap_or_default();
        matches!(brokers.cluster_id(), Ok(Some(id)) if info["KsqlServerInfo"]["kafkaClusterId"] == id)
    }

    pub fn execute(&mut self, session: &mut Session, piece: Piece<'_>, output: &mut dyn Output) -> Result<Outcome> {
        let is_query = match session.parse(piece)?.1 {
            // These only change the shell's session, so an empty sandbox stands in for the brokers.
            Statement::Set(..) | Statement::Define(..) => {
                return session.execute(&Sandbox::default(), piece, &[], output);
            }
            statement => matches!(statement, Statement::Query(_) | Statement::Print { .. }),
        };

        let path = if is_query { "/query-stream" } else { "/ksql" };
        let response = self.post(path, &self.body(session, piece))?;
        if is_query {
            read_rows(response, output, |error| self.explain_disconnect(error))?;
            return Ok(Outcome::Rows(false));
        }

        let entity = read_json(response).get_mut(0).map(Value::take).unwrap_or_default();
        self.sequence = entity["commandSequenceNumber"].as_u64().unwrap_or(self.sequence);
        Ok(Outcome::Entity(Entity(entity)))
    }

    /// Runs a query in PostgreSQL's dialect, with these run-time parameters.
    pub fn query_postgres(
        &self,
        text: &str,
        parameters: &BTreeMap<String, String>,
        output: &mut dyn Output,
    ) -> Result<()> {
        let body = json!({"sql": text, "dialect": "postgres", "properties": parameters});
        read_rows(self.post("/query-stream", &body)?, output, |error| self.explain_disconnect(error))
    }

    /// The status and the body of `/info`, if the server responds.
    fn info(&self) -> Option<(u16, Vec<u8>)> {
        let server = Endpoint::new(self.url(), self.tls.as_ref(), INFO_TIMEOUT).ok()?;
        server.with_credentials(self.endpoint.credentials().cloned()).send("GET", "/info", &[], None).ok()
    }

    /// A server closes a response without a message when its caller's credentials become invalid.
    fn explain_disconnect(&self, error: io::Error) -> Error {
        match self.info() {
            Some((401, _)) => Error::new("the query has ended, because the server no longer accepts the credentials"),
            _ => broken_off(error),
        }
    }

    /// A request with a statement and the session's state.
    fn body(&self, session: &Session, piece: Piece<'_>) -> Value {
        // The empty lines give the server's messages the script's line numbers.
        let text = "\n".repeat(piece.line - 1) + piece.text;
        let [properties, variables] = session.state();
        json!({
            "ksql": text,
            "streamsProperties": properties,
            "sessionVariables": variables,
            "commandSequenceNumber": self.sequence,
        })
    }

    /// Sends a request, and returns the body of a successful response as it arrives.
    fn post(&self, path: &str, body: &Value) -> Result<impl Read + use<>> {
        let headers = [("Content-Type", "application/json"), (PROGRESS_HEADER, "true")];
        let sent = self.endpoint.stream("POST", path, &headers, Some(body.to_string().as_bytes()));
        let (status, response) =
            sent.map_err(|error| Error::new(format_args!("cannot reach {}: {error}", self.url())))?;
        if status == 200 {
            return Ok(response);
        }

        match read_json(response)["message"].as_str() {
            Some(message) => fail!("{message}"),
            None => fail!("the server has responded with status {status}"),
        }
    }
}

fn read_json(response: impl Read) -> Value {
    serde_json::from_reader(BufReader::new(response.take(LINE_BYTES_MAX))).unwrap_or_default()
}

fn credentials_of_user(user: &str, server: &Endpoint) -> Result<Credentials, Failure> {
    let password = std::env::var("HIGHWATER_PASSWORD")
        .map_err(|_| Failure::usage("--user needs the variable HIGHWATER_PASSWORD"))?;
    if !server.is_private() {
        return Err(Failure::usage("a password needs a --server with https"));
    }
    Ok(Credentials::basic(user, &password))
}

/// Credentials travel without TLS only to loopback, or if the user has chosen `SASL_PLAINTEXT`.
fn credentials_of_config(config: &Config, server: &Endpoint) -> Result<Option<Credentials>, Failure> {
    let Security { tls, sasl } = Security::of(&config.client_keys()).map_err(invalid)?;
    let Some(sasl) = sasl else { return Ok(None) };
    if tls.is_some() && !server.is_private() {
        return Err(Failure::usage("credentials for SASL_SSL need a --server with https"));
    }
    Ok(Some(Credentials::of(&login::of(&sasl).map_err(invalid)?)))
}

/// Passes the lines of a `/query-stream` response to `output`, until the response ends.
fn read_rows(response: impl Read, output: &mut dyn Output, explain: impl Fn(io::Error) -> Error) -> Result<()> {
    let mut response = BufReader::new(response);
    let mut line = String::new();
    let mut columns = Columns::new();

    loop {
        // The next read may block, so the output gets a chance to show what it has.
        if response.buffer().is_empty() {
            output.progress(0, 0)?;
        }
        line.clear();
        if response.by_ref().take(LINE_BYTES_MAX).read_line(&mut line).map_err(&explain)? == 0 {
            return Ok(());
        }

        if line.starts_with('[') {
            let values = serde_json::from_str(&line).map_err(broken_off)?;
            output.row(&parse_row(&columns, values)?, false)?;
            continue;
        }
        match serde_json::from_str(&line).map_err(broken_off)? {
            Control { message: Some(message), .. } => fail!("{message}"),
            Control { column_names: Some(names), column_types, .. } => {
                columns = names.into_iter().zip(column_types).collect();
                output.begin(&columns, true)?;
            }
            Control { progress: Some([done, total]), .. } => output.progress(done, total)?,
            Control { deleted: Some(values), .. } => output.row(&parse_row(&columns, values)?, true)?,
            Control { warning: Some(warning), .. } => output.warn(&warning),
            Control { .. } => {}
        }
    }
}

fn parse_row(columns: &Columns, values: Vec<&RawValue>) -> Result<Vec<highwater_sql_engine::Value>> {
    values.iter().zip(columns).map(|(value, (_, ty))| json::read(value.get().as_bytes(), ty)).collect()
}

fn broken_off(error: impl std::fmt::Display) -> Error {
    Error::new(format_args!("the server's response has broken off: {error}"))
}
