//! Finds the server that accepts writes, and sends it commands.
//!
//! The driver connects directly to one [`Tunnel`] and never follows an address that a server names. After a failover
//! the task fails, and its next run searches again. A deposed primary cannot confirm a write to a majority.

use std::sync::Arc;
use std::time::Duration;

use highwater_connect_api::{Context, Error, ErrorKind, Result, WarningKind, Warnings};
use mongodb::Client;
use mongodb::bson::raw::cstr;
use mongodb::bson::{Bson, DateTime, Document, RawArrayBuf, RawDocumentBuf, doc, rawdoc};
use mongodb::options::{ClientOptions, ServerAddress};

use crate::id::ID;
use crate::namespace::Namespace;
use crate::response::{self, Stop};
use crate::statement::{Command, Statement};
use crate::tunnel::{Member, Tunnel};
use crate::uri::Deployment;

/// The most servers that one search tries. A replica set has at most 50 members.
const CANDIDATES_MAX: usize = 100;
const PAGE_SIZE: i32 = 1000;
const FIND_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection to a standalone server, the primary of a replica set, or a `mongos`.
pub(crate) struct Primary {
    server: Server,
    is_replicated: bool,
    /// Whether the URI has `replicaSet`, so that a search passes over a member that runs standalone.
    is_set_named: bool,
    write_concern: RawDocumentBuf,
    timeout: Duration,
    warnings: Warnings,
}

struct Server {
    client: Client,
    tunnel: Tunnel,
}

impl Primary {
    /// Tries the seeds, and then the members that they name.
    pub(crate) async fn find(deployment: &Deployment, context: &Context) -> Result<Self> {
        let mut candidates = deployment.seeds.clone();
        let mut failures = Vec::new();
        for index in 0..CANDIDATES_MAX {
            let Some(member) = candidates.get(index) else { break };
            let server = Server::new(member.clone(), deployment, context)?;
            match server.hello(deployment).await {
                Ok(hello) if hello.get_bool("isWritablePrimary").unwrap_or(false) => {
                    let is_replicated = is_replicated(&hello);
                    let write_concern = choose_write_concern(is_replicated, deployment, context);
                    let write_concern = (&write_concern).try_into().map_err(Error::config)?;
                    let timeout = deployment.command_timeout.unwrap_or(Duration::MAX);
                    let is_set_named = deployment.replica_set.is_some();
                    let warnings = context.warnings.clone();
                    return Ok(Self { server, is_replicated, is_set_named, write_concern, timeout, warnings });
                }
                Ok(_) if deployment.is_direct => {}
                Ok(hello) => failures.extend(add_members(&hello, &mut candidates).err()),
                Err(error) => failures.push(error),
            }
        }

        // An error in the setup says more than a member that is down.
        let failure = failures.into_iter().min_by_key(|error| error.kind != ErrorKind::Config);
        Err(failure.unwrap_or_else(|| {
            Error::unavailable("no server is the primary")
                .with_remedy("Check rs.status(), and remove directConnection from connection.uri if it is set.")
        }))
    }

    /// Executes statements in order, up to the first that fails. There is at least one, and all have the same command.
    /// An update or a delete also gets the fields of `condition`.
    pub(crate) async fn write(
        &self,
        namespace: &Namespace,
        statements: &[Statement],
        condition: &Document,
    ) -> Result<Option<Stop>> {
        let mut bodies = RawArrayBuf::new();
        for statement in statements {
            bodies.push(&statement.body);
        }

        let collection = namespace.collection.as_str();
        let mut command = match statements[0].command {
            Command::Insert => rawdoc! { "insert": collection, "documents": bodies },
            Command::Update => rawdoc! { "update": collection, "updates": bodies },
            Command::Delete => rawdoc! { "delete": collection, "deletes": bodies },
        };
        if statements[0].command != Command::Insert {
            for field in &RawDocumentBuf::try_from(condition).map_err(Error::failed)? {
                let (name, value) = field.map_err(Error::failed)?;
                command.append(name, value);
            }
        }

        let response = self.execute(&namespace.database, command).await?;
        if statements[0].is_write_once && response.get_i32("nModified").is_ok_and(|count| count > 0) {
            self.warn_of_reused_ids(namespace);
        }
        response::read(&response, statements.len())
    }

    /// Sends a command that writes, with the write concern.
    pub(crate) async fn execute(&self, database: &str, mut command: RawDocumentBuf) -> Result<Document> {
        command.append(cstr!("ordered"), true);
        command.append(cstr!("writeConcern"), &self.write_concern);

        if self.is_converted().await? {
            if !self.is_set_named {
                self.maybe_warn_of_divergence();
            }
            return Err(converted());
        }
        let response = self.server.run(database, command, self.timeout).await?;
        // The write itself may have opened the first connection to a converted server.
        if self.is_converted().await? {
            self.maybe_warn_of_divergence();
            return Err(converted());
        }
        Ok(response)
    }

    /// Sends a command that only reads.
    pub(crate) async fn query(&self, database: &str, command: &Document) -> Result<Document> {
        self.server.run(database, command.try_into().map_err(Error::failed)?, self.timeout).await
    }

    /// The server's clock.
    pub(crate) async fn time(&self) -> Result<DateTime> {
        let hello = self.query("admin", &doc! { "hello": 1 }).await?;
        hello.get_datetime("localTime").copied().map_err(Error::failed)
    }

    /// Whether the server has joined or left a replica set. The driver reconnects to it by itself, but the write concern
    /// depends on its kind.
    async fn is_converted(&self) -> Result<bool> {
        if !self.server.tunnel.take_new_connection() {
            return Ok(false);
        }
        let hello = self.server.run("admin", rawdoc! { "hello": 1 }, self.timeout).await?;
        Ok(is_replicated(&hello) != self.is_replicated)
    }

    /// A former member keeps a write out of its oplog, and after its return the repeated write changes nothing there.
    fn maybe_warn_of_divergence(&self) {
        if self.is_replicated {
            let member = self.server.tunnel.member();
            let message = format_args!(
                "{member} has left its replica set, so the other members may never get its latest writes. If it \
                 returns to the set, resync it and replay the records since it left."
            );
            self.warnings.raise_lasting(WarningKind::WeakDelivery, &member.to_string(), message);
        }
    }

    fn warn_of_reused_ids(&self, namespace: &Namespace) {
        let message = format_args!(
            "Records have replaced different documents of {namespace} with the same topic, partition and offset. That \
             is harmless in a replay with other transforms. If the topic was created again or restored, write it to \
             a new collection from its start, and restore this one from a backup."
        );
        self.warnings.raise_lasting(WarningKind::Other, &namespace.to_string(), message);
    }

    /// The next ids in the order of their index, which spans all types.
    pub(crate) async fn ids_after(&self, namespace: &Namespace, after: Option<Bson>) -> Result<Vec<Bson>> {
        let mut command = doc! {
            "find": namespace.collection.as_str(),
            "hint": { ID: 1 },
            "sort": { ID: 1 },
            "projection": { ID: 1 },
            "batchSize": PAGE_SIZE,
            "singleBatch": true,
        };
        if let Some(id) = &after {
            command.insert("min", doc! { ID: id });
        }

        let response = self.query(&namespace.database, &command).await?;
        let batch = response.get_document("cursor").and_then(|cursor| cursor.get_array("firstBatch"));
        let ids = batch.map_err(Error::failed)?.iter().filter_map(|document| document.as_document()?.get(ID));
        Ok(ids.filter(|id| Some(*id) != after.as_ref()).cloned().collect())
    }

    /// The least and the greatest `_id` of a BSON type. There are none for a user who may only write.
    pub(crate) async fn outermost_ids(&self, namespace: &Namespace, bson_type: &str) -> Result<Vec<Bson>> {
        let mut ids = Vec::new();
        for direction in [1, -1] {
            let command = rawdoc! {
                "find": namespace.collection.as_str(),
                "filter": { "_id": { "$type": bson_type } },
                "sort": { "_id": direction },
                "projection": { "_id": 1 },
                "limit": 1,
            };
            match self.server.run(&namespace.database, command, self.timeout.min(FIND_TIMEOUT)).await {
                Ok(response) => ids.extend(first_document(&response).and_then(|found| found.get(ID)).cloned()),
                Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
                Err(_) => break,
            }
        }
        Ok(ids)
    }
}

impl Server {
    fn new(member: Member, deployment: &Deployment, context: &Context) -> Result<Self> {
        let tunnel = Tunnel::open(member, Arc::clone(&context.access), deployment.tls.clone())?;

        let mut options = ClientOptions::default();
        options.hosts = vec![ServerAddress::Unix { path: tunnel.name.clone().into() }];
        options.direct_connection = Some(true);
        options.credential = deployment.credential.clone();
        options.app_name = deployment.app_name.clone();
        options.server_api = deployment.server_api.clone();
        options.connect_timeout = Some(deployment.connect_timeout);
        options.server_selection_timeout = Some(deployment.selection_timeout);
        options.max_idle_time = deployment.idle_time_max;

        let client = Client::with_options(options).map_err(|error| response::driver_error(&error))?;
        Ok(Self { client, tunnel })
    }

    async fn hello(&self, deployment: &Deployment) -> Result<Document> {
        let timeout = deployment.selection_timeout + deployment.connect_timeout;
        let hello = self.run("admin", rawdoc! { "hello": 1 }, timeout).await?;
        if let Some(expected) = &deployment.replica_set
            && hello.get_str("setName").ok() != Some(expected)
        {
            return Err(Error::config(format_args!("{} is not in the replica set {expected}", self.tunnel.member()))
                .with_remedy("Correct replicaSet in connection.uri, or initiate the replica set."));
        }
        Ok(hello)
    }

    async fn run(&self, database: &str, command: RawDocumentBuf, timeout: Duration) -> Result<Document> {
        let database = self.client.database(database);
        let outcome = tokio::select! {
            biased;
            error = self.tunnel.next_failure() => return Err(error),
            outcome = tokio::time::timeout(timeout, database.run_raw_command(command)) => outcome,
        };

        let mut error = match outcome {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => response::driver_error(&error),
            Err(_) => Error::unavailable(format_args!("no response within {} ms", timeout.as_millis()))
                .with_remedy("Check the server's load, and the timeouts in connection.uri."),
        };
        let member = self.tunnel.member().to_string();
        error.cause = error.cause.replace(&self.tunnel.name, &member);
        Err(error.about(member))
    }
}

/// Adds the members that a server names, starting with the one that it takes for the primary.
fn add_members(hello: &Document, candidates: &mut Vec<Member>) -> Result<()> {
    let names = hello.get("primary").into_iter().chain(hello.get_array("hosts").into_iter().flatten());
    for name in names.filter_map(Bson::as_str).take(CANDIDATES_MAX) {
        let address = ServerAddress::parse(name).map_err(|error| response::driver_error(&error))?;
        let member = Member::new(address)?;
        if !candidates.contains(&member) {
            candidates.push(member);
        }
    }
    Ok(())
}

fn converted() -> Error {
    Error::unavailable("the server has joined or left a replica set")
        .with_remedy("Let the task restart. It then searches for the primary again.")
}

fn is_replicated(hello: &Document) -> bool {
    hello.contains_key("setName") || hello.get_str("msg").ok() == Some("isdbgrid")
}

/// The write concern for this kind of server. It warns if a failover could undo confirmed writes.
fn choose_write_concern(is_replicated: bool, deployment: &Deployment, context: &Context) -> Document {
    let mut write_concern = deployment.write_concern.clone();
    let is_majority = write_concern.get_str("w").ok() == Some("majority");

    if is_replicated && !is_majority {
        let message = "w is not majority, so a failover may lose written records. Remove w from connection.uri.";
        context.warnings.raise(WarningKind::WeakDelivery, "connection.uri", message);
    }
    if !is_replicated && is_majority {
        // For a majority, a standalone server of version 8.3 responds before it flushes its journal, despite `j`.
        write_concern.insert("w", 1);
    }
    write_concern
}

/// The first result of a query.
pub(crate) fn first_document(response: &Document) -> Option<&Document> {
    let found = response.get_document("cursor").ok()?.get_array("firstBatch").ok()?;
    found.first()?.as_document()
}
