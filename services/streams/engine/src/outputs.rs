//! The topics that an application writes for others.

use crate::settings::Policy;
use crate::topology::TopicRole;
use crate::{Settings, Topology};

impl Topology {
    /// For the simulator: the topics of its sinks and dead letters, apart from those whose names are computed.
    #[doc(hidden)]
    pub fn outputs(&self, settings: &Settings) -> Vec<String> {
        let sinks = self.0.nodes.iter().filter_map(|node| Some(&self.0.topics[node.sink?]));
        let mut names: Vec<_> =
            sinks.filter(|topic| topic.role == TopicRole::External).map(|topic| topic.name.clone()).collect();

        if [settings.on_unreadable, settings.on_failure, settings.on_late].contains(&Policy::DeadLetter) {
            names.extend(settings.dead_letter_topic.as_deref().map(str::to_owned));
        }
        names
    }
}
