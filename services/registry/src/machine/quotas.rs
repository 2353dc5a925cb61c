//! Applies a user's `request_percentage` to registry requests, on an account apart from that of Kafka requests.
//!
//! An account is the time until which its usage is paid for. A request beyond the quota is rejected and costs nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::limits::QUOTA_ACCOUNTS_MAX;
use highwater_base::time::Instant;
use highwater_http::{Request, Response};
use highwater_metadata::Access;
use highwater_metadata::quota::{Entity, QuotaKind, Whom};

use crate::api;

/// What a request costs of a core in seconds, and each byte of its body, which is parsed as a schema.
const REQUEST_COST: f64 = 20e-6;
const BYTE_COST: f64 = 100e-9;
/// For how long a quota that is not used adds up.
const BURST: Duration = Duration::from_secs(1);
/// The most that one request costs, however small the quota.
const COST_MAX: Duration = Duration::from_secs(60);

/// The accounts, by user.
#[derive(Default)]
pub(super) struct Quotas(BTreeMap<Arc<str>, Instant>);

impl Quotas {
    /// Charges a request, or returns its rejection.
    pub(super) fn charge(&mut self, now: Instant, access: &Access, request: &Request) -> Option<Response> {
        let user = request.caller.principal.name().filter(|_| access.has_quotas())?;
        let quota = |whom| access.quota(Entity::Client { user: Some(whom), client_id: None }, QuotaKind::RequestTime);
        let percent = quota(Whom::Named(Arc::clone(user))).or_else(|| quota(Whom::Default))?;
        if self.0.len() >= QUOTA_ACCOUNTS_MAX {
            self.0.clear();
        }
        let paid_until = self.0.entry(Arc::clone(user)).or_insert(now);
        let wait = paid_until.since(now).saturating_sub(BURST);
        if !wait.is_zero() {
            let rejection = api::error(429, 42901, "The caller has exceeded its request_percentage");
            return Some(rejection.with_header("retry-after", (wait.as_secs() + 1).to_string()));
        }
        let seconds = 100.0 * (REQUEST_COST + BYTE_COST * request.body.len() as f64) / percent;
        *paid_until = now.max(*paid_until) + Duration::try_from_secs_f64(seconds).unwrap_or(COST_MAX).min(COST_MAX);
        None
    }
}
