//! The topics that a sink subscribes to.
//!
//! For a connector with an owner, `topics.regex` leaves out the topics that the owner may not read. If they paused it,
//! anybody could stop another user's sink by creating a topic.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::{Target, Topics, admin};
use highwater_connect_api::{AclOperation, Need, Result, WarningKind};
use tokio::sync::watch;

use super::{Request, Run};
use crate::Level;
use crate::owner::Gate;
use crate::recipe::Role;
use crate::session::Session;
use crate::waiting::sleep;

const REFRESH_INTERVAL: Duration = Duration::from_secs(3);
const WARNING_SUBJECT: &str = "topics.regex";

/// The topics that match a sink's pattern, and that its owner may read.
pub(super) struct ReadableTopics<'a> {
    run: &'a Run,
    gate: &'a Gate,
    session: Session,
    matches: Arc<dyn Fn(&str) -> bool + Send + Sync>,
    names: watch::Sender<BTreeSet<String>>,
}

impl<'a> ReadableTopics<'a> {
    /// `None` if the sink has no owner or no pattern.
    pub async fn find(run: &'a Run) -> Result<Option<Self>> {
        let Some(gate) = &run.recipe.gate else { return Ok(None) };
        let Topics::Matching(matches) = run.recipe.topics()? else { return Ok(None) };

        let session = run.recipe.session(&run.host, Role::Consumer, &[])?;
        let readable = Self { run, gate, session, matches, names: watch::Sender::default() };
        readable.refresh().await?;
        Ok(Some(readable))
    }

    /// A subscription that follows these topics.
    pub fn subscription(&self) -> Topics {
        let names = self.names.subscribe();
        Topics::Matching(Arc::new(move |topic| names.borrow().contains(topic)))
    }

    pub async fn keep_refreshing(&self) -> Infallible {
        loop {
            sleep(&*self.run.host, REFRESH_INTERVAL).await;
            // The list may go stale, because the topics that are in use are checked separately.
            if let Err(error) = self.refresh().await {
                self.run.request(Request::Log(Level::Debug, format!("cannot look for new topics: {error}"))).await;
            }
        }
    }

    async fn refresh(&self) -> Result<()> {
        let listed = self.session.call(Target::Any, admin::topics::list()).await?.topics;
        let names = listed.into_iter().filter(|topic| !topic.is_internal).filter_map(|topic| topic.name);
        let matching: Vec<_> = names.filter(|name| (self.matches)(name)).collect();
        let needs = matching.iter().map(|name| Need::topic(AclOperation::Read, name)).collect();
        let verdicts = self.gate.filter(needs).await?;

        // The names are not shown, since the owner may not know of these topics.
        let warnings = &self.run.recipe.context.warnings;
        if verdicts.contains(&false) {
            let message = "topics.regex matches topics that the owner may not read, which are left out";
            warnings.raise(WarningKind::Other, WARNING_SUBJECT, message);
        } else {
            warnings.clear(WarningKind::Other, WARNING_SUBJECT);
        }

        let readable = matching.into_iter().zip(verdicts).filter(|(_, is_readable)| *is_readable);
        self.names.send_replace(readable.map(|(name, _)| name).collect());
        Ok(())
    }
}
