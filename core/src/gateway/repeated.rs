//! Entries that a message names several times.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::{AnyRequest, OffsetFetchRequest};

/// Repeated groups or resources in one request. As in Kafka, each gets its response again, which may have megabytes.
const REPEATED_RESOURCES_MAX: usize = 16;

/// Repeated partitions in one OffsetFetch. Each gets the metadata of its offset again.
const REPEATED_OFFSETS_MAX: usize = 100;

/// Bytes of the filters of one ListGroups, which each coordinator gets again. All states and types take a tenth.
const GROUP_FILTER_BYTES_MAX: usize = 4096;

/// A topic's name and what is asked of its partitions.
type TopicOf<P> = (String, Vec<P>);

/// Whether a request would multiply the broker's state. Other APIs respond to a repeated entry once, or with a row of
/// a fixed size.
pub(super) fn is_excessive(request: &AnyRequest) -> bool {
    let resources = match request {
        AnyRequest::DescribeGroups(request) => repeats(&request.groups),
        AnyRequest::ConsumerGroupDescribe(request) => repeats(&request.group_ids),
        AnyRequest::ShareGroupDescribe(request) => repeats(&request.group_ids),
        AnyRequest::DescribeConfigs(request) => repeats(
            request
                .resources
                .iter()
                .map(|resource| (resource.resource_type, &resource.resource_name, &resource.configuration_keys)),
        ),
        AnyRequest::OffsetFetch(request) if repeated_offsets(request) > REPEATED_OFFSETS_MAX => return true,
        AnyRequest::OffsetFetch(request) => {
            repeats(request.groups.iter().filter(|group| group.topics.is_none()).map(|group| &group.group_id))
        }
        AnyRequest::ListGroups(request) => {
            let filters = request.states_filter.iter().chain(&request.types_filter);
            return filters.map(|name| size_of_val(name) + name.len()).sum::<usize>() > GROUP_FILTER_BYTES_MAX;
        }
        _ => 0,
    };
    resources > REPEATED_RESOURCES_MAX
}

fn repeated_offsets(request: &OffsetFetchRequest) -> usize {
    let of_only_group = request
        .topics
        .iter()
        .flatten()
        .flat_map(|topic| topic.partition_indexes.iter().map(move |index| (index, &topic.name)));
    let topics = request.groups.iter().flat_map(|group| group.topics.iter().flatten().map(move |topic| (group, topic)));
    let of_groups = topics.flat_map(|(group, topic)| {
        topic.partition_indexes.iter().map(move |index| (index, topic.topic_id, &topic.name, &group.group_id))
    });
    repeats(of_only_group) + repeats(of_groups)
}

/// The number of keys that equal an earlier one.
fn repeats<K: Ord>(keys: impl IntoIterator<Item = K>) -> usize {
    let mut keys: Vec<K> = keys.into_iter().collect();
    keys.sort_unstable();
    keys.windows(2).filter(|pair| pair[0] == pair[1]).count()
}

/// Merges the entries of each topic, and keeps the last entry of each partition. Also returns the partitions that were
/// named more than once.
pub(super) fn merged<P>(
    topics: impl Iterator<Item = (String, Vec<P>)>,
    index_of: impl Fn(&P) -> i32,
) -> (Vec<TopicOf<P>>, BTreeSet<(String, i32)>) {
    let mut merged: Vec<TopicOf<P>> = Vec::new();
    let mut topic_places = BTreeMap::new();
    let mut places = BTreeMap::new();
    let mut twice = BTreeSet::new();

    for (name, partitions) in topics {
        for partition in partitions {
            let at = *topic_places.entry(name.clone()).or_insert_with(|| {
                merged.push((name.clone(), Vec::new()));
                merged.len() - 1
            });
            let rows = &mut merged[at].1;
            match places.entry((name.clone(), index_of(&partition))) {
                Entry::Occupied(place) => {
                    rows[*place.get()] = partition;
                    twice.insert(place.key().clone());
                }
                Entry::Vacant(place) => {
                    place.insert(rows.len());
                    rows.push(partition);
                }
            }
        }
    }
    (merged, twice)
}

/// Puts the rows of each topic together, in the order in which topics are named first.
pub(super) fn merged_rows<T, K: Ord, P>(
    rows: impl IntoIterator<Item = T>,
    topic_of: impl Fn(&T) -> K,
    partitions_of: impl Fn(&mut T) -> &mut Vec<P>,
) -> Vec<T> {
    let mut merged: Vec<T> = Vec::new();
    let mut places = BTreeMap::new();
    for mut row in rows {
        match places.entry(topic_of(&row)) {
            Entry::Occupied(place) => {
                let earlier: &mut T = &mut merged[*place.get()];
                partitions_of(earlier).append(partitions_of(&mut row));
            }
            Entry::Vacant(place) => {
                place.insert(merged.len());
                merged.push(row);
            }
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics(rows: &[(&str, &[i32])]) -> Vec<(String, Vec<i32>)> {
        rows.iter().map(|(name, partitions)| ((*name).to_owned(), partitions.to_vec())).collect()
    }

    #[test]
    fn a_partition_that_is_named_twice_has_one_row_and_is_told() {
        let named = topics(&[("a", &[1, 2]), ("b", &[1]), ("a", &[2, 3])]);
        let (merged, twice) = merged(named.into_iter(), |index| *index);
        assert_eq!(merged, topics(&[("a", &[1, 2, 3]), ("b", &[1])]));
        assert_eq!(twice, BTreeSet::from([("a".to_owned(), 2)]));
    }

    #[test]
    fn rows_of_one_topic_come_together_where_it_is_named_first() {
        let rows = topics(&[("b", &[9]), ("a", &[1]), ("b", &[2, 2])]);
        let merged = merged_rows(rows, |(name, _)| name.clone(), |(_, partitions)| partitions);
        assert_eq!(merged, topics(&[("b", &[9, 2, 2]), ("a", &[1])]));
    }
}
