//! What `cluster health` says that restore points do not protect.

use crate::metadata::{Image, TRANSACTIONS_TOPIC};
use crate::remote::point::Phase;

/// The topics that one warning names.
const NAMED_TOPICS_MAX: usize = 5;

pub(super) fn of(image: &Image) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(topics) = uncovered(image, false) {
        warnings.push(format!("no restore point covers {topics}; set remote.storage.enable=true for them"));
    }
    if let Some(topics) = uncovered(image, true) {
        warnings.push(format!(
            "restore points have only the uploaded records of {topics}, whose uploads are paused or delayed"
        ));
    }

    if image.bucket().had_clear_secrets && image.remote_config().warns_of_secrets {
        let warning = "connectors' configurations have been in the bucket in clear text; set encryption.master.keys if it \
             is not set, change their passwords, and run `highwater broker alter --all --config \
             remote.storage.secrets.warning.enable=false`";
        warnings.push(warning.to_owned());
    }
    warnings
}

fn uncovered(image: &Image, is_tiered: bool) -> Option<String> {
    let topics = image.topics().filter(|topic| topic.config.tier.is_some() == is_tiered && Phase::of(topic).is_none());
    let names: Vec<_> = topics.map(|topic| &*topic.name).filter(|name| *name != TRANSACTIONS_TOPIC).collect();
    match names.len() {
        0 => None,
        1..=NAMED_TOPICS_MAX => Some(names.join(", ")),
        count => Some(format!("{count} topics, such as {}", names[..NAMED_TOPICS_MAX].join(", "))),
    }
}
