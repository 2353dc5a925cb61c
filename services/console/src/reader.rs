//! Reads one partition as the caller, within the proxy's memory.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_client_machine::{Isolation, Operation, OutOfRange, Position, TopicPartition};
use highwater_metadata::config::CONSOLE_CLIENT_ID;
use highwater_rest::Failure;
use highwater_rest::reading::{FetchEvent, Fetcher, client_config};

use crate::call::Call;

/// The time without a fetch after which reading fails.
const SILENCE_MAX: Duration = Duration::from_secs(15);

pub(crate) struct Reader<'a> {
    call: &'a Call,
    partition: &'a TopicPartition,
    fetcher: Fetcher,
}

impl<'a> Reader<'a> {
    /// Begins at an offset, or at the log start offset if that is higher.
    pub fn new(call: &'a Call, partition: &'a TopicPartition, start: Offset) -> Self {
        Self::with_isolation(call, partition, start, Isolation::ReadUncommitted)
    }

    pub fn with_isolation(call: &'a Call, partition: &'a TopicPartition, start: Offset, isolation: Isolation) -> Self {
        let mut config = client_config(&**call.host());
        config.client_id = CONSOLE_CLIENT_ID.to_owned();
        config.consumer.isolation = isolation;
        config.consumer.out_of_range = OutOfRange::Earliest;
        config.consumer.fetch_sessions = false;

        let mut fetcher = Fetcher::new(&call.proxy, &call.request.caller, &config);
        fetcher.submit([Operation::Assign { partition: partition.clone(), from: Position::Offset(start) }]);
        Self { call, partition, fetcher }
    }

    pub async fn next(&mut self) -> Result<FetchEvent, Failure> {
        let TopicPartition { topic, index } = self.partition;
        let silent = || Failure::new(503, format_args!("The leader of partition {index} of {topic} does not respond."));
        let mut silence = self.call.host().sleep_until(self.call.host().now().mono + SILENCE_MAX);
        poll_fn(|context| match self.fetcher.poll_next(context) {
            Poll::Ready(event) => Poll::Ready(Ok(event)),
            Poll::Pending => silence.as_mut().poll(context).map(|()| Err(silent())),
        })
        .await
    }
}
