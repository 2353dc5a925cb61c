//! Holds the response to ElectLeaders until the handovers that it has begun are committed or given up.

use highwater_base::ids::PartitionIndex;
use highwater_metadata::replicated::Origin;
use highwater_metadata::{Image, Partition};
use highwater_wire::ErrorCode;
use highwater_wire::elect_leaders::ElectLeadersResponse;

use crate::ControllerResponse;

/// The responses that wait. The time limit of a handover bounds how long.
#[derive(Debug, Default)]
pub(super) struct PendingElections(Vec<(Origin, ElectLeadersResponse)>);

impl PendingElections {
    /// Returns the responses that can be sent with the committed `image`: of `released`, and of those held earlier.
    pub fn release(
        &mut self,
        released: Vec<(Origin, ControllerResponse)>,
        image: &Image,
        is_leader: bool,
    ) -> Vec<(Origin, ControllerResponse)> {
        let mut ready = Vec::new();
        for (origin, response) in released {
            match response {
                ControllerResponse::ElectLeaders(response) if is_pending(&response, image) => {
                    self.0.push((origin, response));
                }
                response => ready.push((origin, response)),
            }
        }

        for (origin, mut response) in self.0.extract_if(.., |(_, response)| !is_leader || !is_pending(response, image))
        {
            mark_failures(&mut response, image);
            ready.push((origin, ControllerResponse::ElectLeaders(response)));
        }
        ready
    }
}

fn is_pending(response: &ElectLeadersResponse, image: &Image) -> bool {
    response.replica_election_results.iter().any(|topic| {
        let elected = topic.partition_result.iter().filter(|result| result.error_code == 0);
        elected.filter_map(|result| find(image, &topic.topic, result.partition_id)).any(|it| it.successor.is_some())
    })
}

fn mark_failures(response: &mut ElectLeadersResponse, image: &Image) {
    for topic in &mut response.replica_election_results {
        for result in topic.partition_result.iter_mut().filter(|result| result.error_code == 0) {
            let (code, message) = match find(image, &topic.topic, result.partition_id) {
                Some(partition) if partition.leader == partition.replicas.first().copied() => continue,
                Some(partition) if partition.successor.is_some() => {
                    (ErrorCode::RequestTimedOut, "the controller has changed; the election may still take effect")
                }
                Some(_) | None => {
                    (ErrorCode::PreferredLeaderNotAvailable, "the preferred leader has not caught up in time")
                }
            };
            result.error_code = code.code();
            result.error_message = Some(message.to_owned());
        }
    }
}

fn find<'a>(image: &'a Image, topic: &str, index: i32) -> Option<&'a Partition> {
    image.topic(topic)?.partition(PartitionIndex(index))
}
