//! The formats of the bulk API and of the multi-get API.

use std::rc::Rc;

use highwater_connect_api::{Error, ErrorKind, Origin, Result};
use highwater_connect_converters::json::write_string;
use highwater_connect_net::http::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use crate::cluster::{Cluster, Reply, ServerError, unexpected_response};

/// Errors with status 400 that would hit any document, so that skipping records does not help.
const INDEX_ERRORS: &[&str] =
    &["index_closed_exception", "invalid_index_name_exception", "routing_missing_exception", "validation_exception"];
/// How the reasons of other such errors start. Their type, `illegal_argument_exception`, is that of bad documents too.
const INDEX_REASONS: &[&str] = &["no write index is defined", "only write ops with an op_type", "pipeline with id"];
/// Errors with status 500 by which a processor of an ingest pipeline rejects a document. `sort` and `join` throw
/// Java's own exceptions. Other errors with that status, such as a missing nested pipeline, are retried.
const PROCESSOR_ERRORS: &[&str] = &[
    "fail_processor_exception",
    "find_match",
    "ingest_processor_exception",
    "class_cast_exception",
    "null_pointer_exception",
];

/// The write that a record stands for.
pub(crate) struct Item {
    pub origin: Origin,
    pub target: Rc<str>,
    pub id: String,
    pub action: Action,
    pub version: Version,
    /// One line of JSON; empty for a delete.
    pub document: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Index,
    Create,
    /// Creates a document in a time series index, which derives the id from the dimensions and the timestamp.
    Sample,
    Upsert,
    Delete,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    /// The server counts the writes.
    Internal,
    /// From the offset. An equal version is accepted, so a repeated write succeeds.
    Offset(i64),
    /// From `external.version.header`.
    Header(i64),
}

/// What has become of an item.
pub(crate) enum Outcome {
    Written,
    /// It may succeed later.
    Retriable(Error),
    /// The server will never take this document.
    Malformed(Error),
    /// The document has this version, which is higher than the one from the offset.
    Behind(i64),
    /// The document has at least the version from the header.
    Stale,
    /// The data stream or the time series index has a document with the id.
    Exists(Address),
}

/// Where a document is stored. For a data stream, the index is a backing index.
pub(crate) struct Address {
    pub index: String,
    pub id: String,
}

/// One item of a bulk response.
#[derive(Deserialize)]
pub(crate) struct ItemReply {
    pub status: u16,
    pub error: Option<ServerError>,
    #[serde(rename = "_index")]
    index: Option<String>,
    #[serde(rename = "_seq_no")]
    pub seq_no: Option<i64>,
    #[serde(rename = "_primary_term")]
    pub primary_term: Option<i64>,
}

/// One document of a multi-get response. All fields are absent if it does not exist.
#[derive(Deserialize)]
pub(crate) struct Fetched<T> {
    #[serde(rename = "_source")]
    pub source: Option<T>,
    #[serde(rename = "_seq_no")]
    pub seq_no: Option<i64>,
    #[serde(rename = "_primary_term")]
    pub primary_term: Option<i64>,
    error: Option<ServerError>,
}

impl Item {
    /// Identifies the document.
    pub(crate) fn address(&self) -> (&str, &str) {
        (&self.target, &self.id)
    }

    /// Appends its lines to a bulk request.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let (action, before, after) = match self.action {
            Action::Index => ("index", "", "\n"),
            Action::Create | Action::Sample => ("create", "", "\n"),
            Action::Upsert => ("update", r#"{"doc_as_upsert":true,"doc":"#, "}\n"),
            Action::Delete => ("delete", "", ""),
        };
        let version = match self.version {
            Version::Internal => String::new(),
            Version::Offset(version) => format!(r#","version":{version},"version_type":"external_gte""#),
            Version::Header(version) => format!(r#","version":{version},"version_type":"external""#),
        };

        out.push(b'{');
        write_string(action, out);
        out.extend_from_slice(br#":{"_index":"#);
        write_string(&self.target, out);
        if self.action != Action::Sample {
            out.extend_from_slice(br#","_id":"#);
            write_string(&self.id, out);
        }
        for part in [&version, "}}\n", before, &self.document, after] {
            out.extend_from_slice(part.as_bytes());
        }
    }

    /// # Errors
    /// A permanent failure that is not the record's fault.
    pub(crate) fn outcome(&self, reply: ItemReply) -> Result<Outcome> {
        let error = reply.error.unwrap_or_default();
        let is_absent = matches!(error.kind.as_str(), "" | "index_not_found_exception");
        match (reply.status, self.action, self.version) {
            (200..=299, ..) => Ok(Outcome::Written),
            (404, Action::Delete, _) if is_absent => Ok(Outcome::Written),
            (409, Action::Create | Action::Sample, _) => {
                let id = if self.action == Action::Sample { derived_id(&error)? } else { self.id.clone() };
                Ok(Outcome::Exists(Address { index: reply.index.ok_or_else(unexpected_response)?, id }))
            }
            (409, _, Version::Offset(_)) => current_version(&error).map(Outcome::Behind),
            (409, _, Version::Header(_)) => Ok(Outcome::Stale),
            (409, _, Version::Internal) => Ok(Outcome::Retriable(Error::unavailable(error))),
            (400, ..) if !concerns_index(&error) => Ok(Outcome::Malformed(
                Error::data(format_args!("the index {} rejects the document: {error}", self.target))
                    .with_remedy("Change the field with a transform, or write to an index whose mapping fits."),
            )),
            (500, ..) if PROCESSOR_ERRORS.contains(&error.kind.as_str()) => Ok(Outcome::Malformed(
                Error::data(format_args!("the index {} or its pipeline rejects the document: {error}", self.target))
                    .with_remedy("Change the pipeline, or skip with errors.tolerance=all."),
            )),
            (status, ..) => {
                let error = error.with_status(status).about(format_args!("the index {}", self.target));
                if error.kind == ErrorKind::Unavailable { Ok(Outcome::Retriable(error)) } else { Err(error) }
            }
        }
    }
}

/// The items of the response to a bulk request with `count` items.
pub(crate) fn item_replies(reply: &Reply, count: usize) -> Result<Vec<ItemReply>> {
    #[derive(Deserialize)]
    struct Body {
        items: Vec<Entry>,
    }
    #[derive(Deserialize)]
    struct Entry {
        #[serde(alias = "create", alias = "update", alias = "delete")]
        index: ItemReply,
    }

    let body: Body = reply.parse()?;
    if body.items.len() != count {
        return Err(unexpected_response());
    }
    Ok(body.items.into_iter().map(|entry| entry.index).collect())
}

/// Reads documents by index and id, including those that searches do not see yet.
pub(crate) async fn fetch<T: DeserializeOwned>(
    cluster: &mut Cluster,
    addresses: &[(&str, &str)],
) -> Result<Vec<Fetched<T>>> {
    #[derive(Deserialize)]
    struct Body<T> {
        docs: Vec<Fetched<T>>,
    }

    let docs: Vec<Json> = addresses.iter().map(|(index, id)| json!({"_index": index, "_id": id})).collect();
    let request = json!({"docs": docs});
    let mut retries = cluster.retries();
    loop {
        let body: Body<T> = cluster.call(Method::POST, "_mget", Some(&request)).await?.parse()?;
        match body.docs.iter().find_map(|document| document.error.as_ref()) {
            Some(error) if error.kind == "security_exception" => return Err(error.with_status(403)),
            Some(error) => retries.wait(Error::unavailable(error)).await?,
            None if body.docs.len() == addresses.len() => return Ok(body.docs),
            None => return Err(unexpected_response()),
        }
    }
}

fn concerns_index(error: &ServerError) -> bool {
    let reason = error.reason.as_deref().unwrap_or_default();
    INDEX_ERRORS.contains(&error.kind.as_str()) || INDEX_REASONS.iter().any(|start| reason.starts_with(start))
}

/// The id of a sample, from the text of a conflict. The item of a failed write need not have it.
fn derived_id(error: &ServerError) -> Result<String> {
    let parse = |reason: &str| Some(reason.strip_prefix('[')?.split_once(']')?.0.to_owned());
    error.reason.as_deref().and_then(parse).ok_or_else(|| unexpected_response().about(error))
}

/// The stored version, from the text of a conflict. No API returns the version of a deleted document.
fn current_version(error: &ServerError) -> Result<i64> {
    // The text starts with the document's id, which may contain the same words.
    let parse = |reason: &str| reason.rsplit_once("current version [")?.1.split_once(']')?.0.parse().ok();
    error.reason.as_deref().and_then(parse).ok_or_else(|| unexpected_response().about(error))
}
