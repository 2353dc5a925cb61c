//! A sink for HTTP endpoints, under the class names and keys of Aiven's connector and of Confluent's.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod aiven;
mod body;
mod confluent;
mod endpoint;
mod settings;
mod sink;
#[cfg(test)]
mod tests;
mod url;

use std::sync::Arc;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Pending, Problem, Result, SourceOffsets, Task,
};

use self::settings::{Checked, Settings};
use self::sink::HttpSink;

/// The HTTP sink as two connectors: one with Aiven's class name and keys, and one with Confluent's.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![
        Arc::new(HttpConnector { description: aiven::DESCRIPTION, settings: aiven::settings }),
        Arc::new(HttpConnector { description: confluent::DESCRIPTION, settings: confluent::settings }),
    ]
}

struct HttpConnector {
    description: Description,
    settings: fn(&Config, &Access) -> Checked<Settings>,
}

impl Connector for HttpConnector {
    fn description(&self) -> &Description {
        &self.description
    }

    fn direction(&self) -> Direction {
        Direction::Sink
    }

    fn delivery(&self, _config: &Config) -> Delivery {
        Delivery::AtLeastOnce
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        (self.settings)(config, access).err().into_iter().collect()
    }

    fn start(&self, context: Context, _offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let settings = (self.settings)(&context.config, &context.access)?;
            Ok(Task::Sink(Box::new(HttpSink::new(settings, context)?)))
        })
    }
}
