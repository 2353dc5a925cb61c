//! Lists and deletes the documents of a target, for repairs.

use highwater_connect_api::repair::Document;
use highwater_connect_api::{Error, Result};
use highwater_connect_net::http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::bulk;
use crate::cluster::{Cluster, unexpected_response};
use highwater_http::percent::encode;

const PAGE_SIZE: usize = 1000;
/// How long the server keeps a scroll between two pages.
const SCROLL_TIME: &str = "5m";

/// A scroll through one target.
#[derive(Default)]
pub(crate) struct Listing {
    scroll_id: Option<String>,
}

#[derive(Deserialize)]
struct Page {
    #[serde(rename = "_scroll_id")]
    scroll_id: Option<String>,
    #[serde(rename = "_shards")]
    shards: Shards,
    hits: Hits,
}

#[derive(Deserialize)]
struct Shards {
    failed: u64,
}

#[derive(Deserialize)]
struct Hits {
    hits: Vec<Hit>,
}

/// A document's address. Behind an alias, the index differs from the target.
#[derive(Deserialize, Serialize)]
struct Hit {
    #[serde(rename = "_index")]
    index: String,
    #[serde(rename = "_id")]
    id: String,
    #[serde(rename = "_version")]
    version: i64,
}

impl Listing {
    /// The first documents, or with `continues` the next ones.
    pub(crate) async fn next(&mut self, cluster: &mut Cluster, target: &str, continues: bool) -> Result<Vec<Document>> {
        let reply = if continues {
            // A repeated request would skip a page.
            let body = json!({"scroll": SCROLL_TIME, "scroll_id": self.scroll_id});
            cluster.send(Method::POST, "_search/scroll", body.to_string().into()).await?
        } else {
            self.close(cluster).await?;
            // A user who may not refresh gets the documents of the last periodic refresh.
            cluster.call(Method::POST, &format!("{}/_refresh", encode(target)), None).await?;
            let body = json!({"size": PAGE_SIZE, "sort": ["_doc"], "_source": false, "version": true});
            cluster.call(Method::POST, &format!("{}/_search?scroll={SCROLL_TIME}", encode(target)), Some(&body)).await?
        };
        if reply.status == StatusCode::NOT_FOUND && !continues {
            return Ok(Vec::new());
        }

        let page: Page = reply.parse()?;
        if page.shards.failed > 0 {
            return Err(Error::unavailable(format_args!("some shards of {target} cannot be searched")));
        }
        self.scroll_id = page.scroll_id;
        if page.hits.hits.is_empty() {
            self.close(cluster).await?;
        }

        let document = |hit: Hit| Document { address: json!(hit).to_string().into(), id: hit.id.into() };
        Ok(page.hits.hits.into_iter().map(document).collect())
    }

    async fn close(&mut self, cluster: &mut Cluster) -> Result<()> {
        if let Some(id) = self.scroll_id.take() {
            cluster.call(Method::DELETE, "_search/scroll", Some(&json!({"scroll_id": id}))).await?;
        }
        Ok(())
    }
}

/// Whether a target has no document.
pub(crate) async fn is_empty(cluster: &mut Cluster, target: &str) -> Result<bool> {
    let mut listing = Listing::default();
    let documents = listing.next(cluster, target, false).await?;
    listing.close(cluster).await?;
    Ok(documents.is_empty())
}

/// Deletes documents that have not changed since they were listed. Their versions stay, so later records are newer.
pub(crate) async fn delete(cluster: &mut Cluster, documents: &[Document]) -> Result<()> {
    let mut body = String::new();
    for document in documents {
        let Hit { index, id, version } =
            serde_json::from_slice(&document.address).map_err(|_| unexpected_response())?;
        let action = json!({"_index": index, "_id": id, "version": version, "version_type": "external_gte"});
        body += &format!("{}\n", json!({"delete": action}));
    }

    let reply = cluster.send(Method::POST, "_bulk", body.into()).await?;
    for item in bulk::item_replies(&reply, documents.len())? {
        if !matches!(item.status, 200..=299 | 404 | 409) {
            return Err(item.error.unwrap_or_default().with_status(item.status));
        }
    }
    Ok(())
}
