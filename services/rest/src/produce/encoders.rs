//! The encoders of one request, so that the registry is not asked for each record.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use highwater_base::time::Instant;

use crate::call::Call;
use crate::failure::Failure;
use crate::records::{Encoder, Part, SchemaChoice};

/// The most encoders that are kept.
const ENCODERS_MAX: usize = 32;
/// The most bytes of the schemas, subjects and message names by which they are found.
const CHOICE_BYTES_MAX: usize = 4 << 20;
/// How long an encoder is kept. A long stream then follows the latest version, and the caller's permissions.
const ENCODER_AGE_MAX: Duration = Duration::from_secs(60);
/// How long the failure to find a schema is kept.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(1);

/// A cache of one request's encoders.
#[derive(Default)]
pub(super) struct Encoders(BTreeMap<(Part, SchemaChoice), Cached>);

struct Cached {
    encoder: Result<Rc<Encoder>, Failure>,
    expires_at: Instant,
}

impl Encoders {
    pub(super) async fn find(&mut self, call: &Call, part: Part, choice: SchemaChoice) -> Result<Rc<Encoder>, Failure> {
        let key = (part, choice);
        let host = &call.proxy.host;
        if let Some(cached) = self.0.get(&key).filter(|cached| host.now().mono < cached.expires_at) {
            return cached.encoder.clone();
        }

        let encoder = Encoder::with_schema(&call.proxy, &call.request.caller, call.path("topic_name"), part, &key.1);
        let encoder = encoder.await.map(Rc::new);
        let expires_at = host.now().mono + if encoder.is_ok() { ENCODER_AGE_MAX } else { FAILURE_AGE_MAX };

        let texts = self
            .0
            .keys()
            .chain([&key])
            .flat_map(|(_, choice)| choice.text.iter().chain(&choice.subject).chain(&choice.message));
        let choice_bytes: usize = texts.map(String::len).sum();
        if self.0.len() == ENCODERS_MAX || choice_bytes > CHOICE_BYTES_MAX {
            self.0.clear();
        }
        self.0.insert(key, Cached { encoder: encoder.clone(), expires_at });
        encoder
    }
}
