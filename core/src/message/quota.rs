//! What the gateways tell each other about their clients' quotas.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::metadata::quota::{Entity, QuotaKind};

/// The clients that share one quota. The entity has their actual names, never a default.
pub(crate) type Account = (Entity, QuotaKind);

/// What the clients of a shard have used, as the time that their quotas need for it.
#[derive(Clone, Debug, Default)]
pub struct QuotaUse(pub(crate) BTreeMap<Account, Duration>);
