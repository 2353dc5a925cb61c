//! A sink for Elasticsearch and OpenSearch, under the class names and keys of Confluent's connector and of Aiven's.
//!
//! `sink` turns records into the items of `bulk` requests, and `delivery` sends them until each has an outcome.
//! `positions` keeps the state that distinguishes a replay from new data with a low offset.
//!
//! Sources: the REST APIs of both servers, Confluent's public documentation, and Aiven's connector.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod bulk;
mod cluster;
mod dates;
mod delivery;
mod document;
mod incarnation;
mod indices;
mod items;
mod keys;
mod listing;
mod mapping;
mod positions;
mod samples;
mod sent_ids;
mod settings;
mod sink;
#[cfg(test)]
mod tests;
mod versions;

use std::sync::Arc;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Pending, Problem, Result, SourceOffsets, Task,
};

use self::cluster::Cluster;
use self::settings::{Settings, Vendor};
use self::sink::SearchSink;

const CONFLUENT: Description = Description {
    classes: &["io.confluent.connect.elasticsearch.ElasticsearchSinkConnector"],
    summary: "Writes records as documents to Elasticsearch or OpenSearch, with offsets as versions.",
    keys: keys::KEYS,
};

const AIVEN: Description = Description {
    classes: &[
        "io.aiven.kafka.connect.opensearch.OpensearchSinkConnector",
        "io.aiven.kafka.connect.opensearch.OpenSearchSinkConnector",
    ],
    ..CONFLUENT
};

/// The sink as two connectors: one with Confluent's class name and defaults, and one with Aiven's.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![Arc::new(SearchConnector(Vendor::Confluent)), Arc::new(SearchConnector(Vendor::Aiven))]
}

struct SearchConnector(Vendor);

impl Connector for SearchConnector {
    fn description(&self) -> &Description {
        match self.0 {
            Vendor::Confluent => &CONFLUENT,
            Vendor::Aiven => &AIVEN,
        }
    }

    fn direction(&self) -> Direction {
        Direction::Sink
    }

    fn delivery(&self, _config: &Config) -> Delivery {
        Delivery::AtLeastOnce
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        let problems = [Cluster::check(config, access).err(), Settings::new(config, self.0).err()];
        problems.into_iter().flatten().collect()
    }

    fn start(&self, context: Context, _offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let settings = Settings::new(&context.config, self.0)?;
            Ok(Task::Sink(Box::new(SearchSink::start(settings, context).await?)))
        })
    }
}
