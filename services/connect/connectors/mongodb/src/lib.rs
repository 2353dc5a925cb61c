//! A sink for MongoDB, under the class name and keys of MongoDB's own connector.
//!
//! `convert` turns a record into documents, `model` turns those into a `statement`, and `sink` sends runs of statements
//! to the `primary`, under a `lease`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod convert;
mod envelope;
mod extended_json;
mod id;
mod identities;
mod keys;
mod lease;
mod listing;
mod model;
mod namespace;
mod primary;
mod processor;
mod projection;
mod rename;
mod response;
mod seed_list;
mod settings;
mod sink;
mod statement;
#[cfg(test)]
mod tests;
mod tunnel;
mod uri;

use std::sync::Arc;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Pending, Problem, Result, SourceOffsets, Task,
};

use self::primary::Primary;
use self::settings::Settings;
use self::sink::MongoSink;
use self::uri::Deployment;

/// The MongoDB sink.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![Arc::new(MongoConnector)]
}

struct MongoConnector;

impl Connector for MongoConnector {
    fn description(&self) -> &Description {
        &keys::DESCRIPTION
    }

    fn direction(&self) -> Direction {
        Direction::Sink
    }

    fn delivery(&self, _config: &Config) -> Delivery {
        Delivery::AtLeastOnce
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        [Deployment::unresolved(config, access).err(), Settings::new(config).err()].into_iter().flatten().collect()
    }

    fn start(&self, context: Context, _offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let settings = Settings::new(&context.config)?;
            let deployment = Deployment::resolve(&context.config, &context.access).await?;
            let primary = Primary::find(&deployment, &context).await?;
            Ok(Task::Sink(Box::new(MongoSink::new(context, settings, primary))))
        })
    }
}
