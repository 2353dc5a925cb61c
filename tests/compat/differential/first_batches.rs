//! After a rejected batch, Highwater makes a producer of which it has no state retry, unless its sequence number is 0.
//! Kafka decides at once, so its response is compared with that to the retry.

use std::io;

use highwater_wire::produce::PartitionProduceResponse;
use highwater_wire::{AnyRequest, AnyResponse, ErrorCode};

use crate::ids::{Ids, Who};
use crate::side::{Answer, Side};
use crate::step::{Step, translate};

/// Sends the deferred batches of a step again, and replaces their results.
pub fn retry(highwater: &mut Side, step: &Step, ids: &Ids, answer: &mut Answer) -> io::Result<()> {
    let Answer::Response(AnyResponse::Produce(response)) = answer else { return Ok(()) };
    let AnyRequest::Produce(request) = translate(step.request.clone(), Who::Highwater, ids) else { return Ok(()) };

    for topic in &mut response.responses {
        for result in topic.partition_responses.iter_mut().filter(|result| is_deferred(result)) {
            let mut retry = request.clone();
            retry.topic_data.retain_mut(|data| {
                data.partition_data.retain(|partition| partition.index == result.index);
                let is_named =
                    if topic.name.is_empty() { data.topic_id == topic.topic_id } else { data.name == topic.name };
                is_named && !data.partition_data.is_empty()
            });
            *result = highwater.ask(&retry, step.version)?.responses.remove(0).partition_responses.remove(0);
        }
    }
    Ok(())
}

/// A single broker has no other reason for this error.
fn is_deferred(result: &PartitionProduceResponse) -> bool {
    result.error_code == ErrorCode::NotEnoughReplicas.code()
}
