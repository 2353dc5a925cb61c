//! The busiest clients, topics and partitions of a cluster, from the responses to
//! [`describe_clients`](super::cluster::describe_clients).

use std::collections::BTreeMap;

use highwater_wire::describe_activity::{
    ActivitySample, ClientActivity, PartitionActivity, REQUEST_WEIGHT, TopicActivity, WriterActivity,
};

/// The sums over the brokers' newest samples. Each list has the busiest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Busiest {
    /// The clients. `throttled` is the highest of any broker.
    pub clients: Vec<ClientActivity>,
    /// The topics with traffic.
    pub topics: Vec<TopicActivity>,
    /// The partitions with traffic.
    pub partitions: Vec<PartitionActivity>,
    /// Who writes to which topic.
    pub writers: Vec<WriterActivity>,
}

impl Busiest {
    /// Sums one sample of each broker.
    pub fn of(samples: &[&ActivitySample]) -> Self {
        let clients = samples.iter().flat_map(|sample| sample.clients.iter().flatten());
        let clients = merged(clients, |client| (&client.user, &client.client_id), add_client);

        let topics = samples.iter().flat_map(|sample| &sample.topics);
        let topics = topics.filter(|topic| topic.bytes_in_rate + topic.bytes_out_rate > 0.0);
        let topics = merged(topics, |topic| &topic.name, add_topic);

        let partitions = samples.iter().flat_map(|sample| &sample.partitions);
        let partitions = merged(partitions, |row| (&row.topic, row.partition), add_partition);

        let writers = samples.iter().flat_map(|sample| &sample.writers);
        let add_writer = |sum: &mut WriterActivity, other: &WriterActivity| sum.records_rate += other.records_rate;
        let writers = merged(writers, |writer| (&writer.client_id, &writer.topic), add_writer);

        Self {
            clients: ranked(clients, |row| {
                row.bytes_in_rate + row.bytes_out_rate + f64::from(REQUEST_WEIGHT) * row.request_rate
            }),
            topics: ranked(topics, |row| row.bytes_in_rate + row.bytes_out_rate),
            partitions: ranked(partitions, |row| row.bytes_in_rate + row.bytes_out_rate),
            writers: ranked(writers, |row| row.records_rate),
        }
    }

    /// The clients that are throttled, fail to authenticate or get errors, in that order and the worst first.
    pub fn troubled(&self) -> Vec<&ClientActivity> {
        let errors = |client: &ClientActivity| client.errors.iter().map(|error| error.count as f64).sum();
        let severity = |client: &ClientActivity| [client.throttled, client.failed_logins as f64, errors(client)];

        let mut troubled: Vec<_> = self.clients.iter().filter(|client| severity(client) != [0.0; 3]).collect();
        troubled.sort_by_key(|client| std::cmp::Reverse(severity(client).map(|measure| (measure * 1000.0) as u64)));
        troubled
    }
}

fn merged<'a, T: Clone + 'a, K: Ord>(
    rows: impl Iterator<Item = &'a T>,
    key: impl Fn(&'a T) -> K,
    add: impl Fn(&mut T, &T),
) -> Vec<T> {
    let mut sums = BTreeMap::new();
    for row in rows {
        sums.entry(key(row)).and_modify(|sum| add(sum, row)).or_insert_with(|| row.clone());
    }
    sums.into_values().collect()
}

fn ranked<T>(mut rows: Vec<T>, load: impl Fn(&T) -> f64) -> Vec<T> {
    rows.sort_by(|left, right| load(right).total_cmp(&load(left)));
    rows
}

fn add_client(sum: &mut ClientActivity, other: &ClientActivity) {
    sum.request_rate += other.request_rate;
    sum.bytes_in_rate += other.bytes_in_rate;
    sum.bytes_out_rate += other.bytes_out_rate;
    sum.throttled = sum.throttled.max(other.throttled);
    sum.failed_logins = sum.failed_logins.saturating_add(other.failed_logins);
    for error in &other.errors {
        match sum.errors.iter_mut().find(|known| known.code == error.code) {
            Some(known) => known.count = known.count.saturating_add(error.count),
            None => sum.errors.push(error.clone()),
        }
    }
}

fn add_topic(sum: &mut TopicActivity, other: &TopicActivity) {
    sum.records_in_rate += other.records_in_rate;
    sum.bytes_in_rate += other.bytes_in_rate;
    sum.bytes_out_rate += other.bytes_out_rate;
}

/// Two brokers report a partition whose leader has changed during the interval.
fn add_partition(sum: &mut PartitionActivity, other: &PartitionActivity) {
    sum.records_in_rate += other.records_in_rate;
    sum.bytes_in_rate += other.bytes_in_rate;
    sum.bytes_out_rate += other.bytes_out_rate;
}
