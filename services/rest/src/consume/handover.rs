//! Decides whether the last response with records has reached its caller.

use std::time::Duration;

use highwater_http::{Delivery, Receipt};

use crate::Host;
use crate::failure::Failure;

/// How long a request waits for the previous response to be acknowledged, which TCP may delay by half a second.
const DELIVERY_WAIT: Duration = Duration::from_secs(1);
/// How often the receipt is checked meanwhile.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// The resets in a row that are reported. A caller that resets every connection would get the same records for ever.
const RESETS_MAX: u32 = 3;

/// The last response with records, until a later request depends on whether it has arrived.
pub(super) struct Handover {
    receipt: Option<Receipt>,
    /// How many responses in a row have ended in a reset.
    resets: u32,
    /// `ignore.connection.resets`.
    ignores_resets: bool,
}

impl Handover {
    pub(super) fn new(ignores_resets: bool) -> Self {
        Self { receipt: None, resets: 0, ignores_resets }
    }

    /// The receipt for a new response with records.
    pub(super) fn begin(&mut self) -> Receipt {
        self.receipt.insert(Receipt::default()).clone()
    }

    /// Returns, once for each response, whether it is lost. In doubt it is, which at worst repeats its records.
    pub(super) async fn take_loss(&mut self, host: &dyn Host) -> bool {
        let Some(receipt) = self.receipt.take() else { return false };
        let deadline = host.now().mono + DELIVERY_WAIT;
        while receipt.delivery() == Delivery::Pending && host.now().mono < deadline {
            host.sleep_until(host.now().mono + CHECK_INTERVAL).await;
        }
        self.is_loss(receipt.delivery())
    }

    /// Fails once after every [`RESETS_MAX`] resets in a row.
    pub(super) fn report_resets(&mut self) -> Result<(), Failure> {
        if self.resets < RESETS_MAX {
            return Ok(());
        }
        self.resets = 0;
        Err(Failure::new(
            40904,
            format_args!(
                "The connection was reset after each of the last {RESETS_MAX} responses, so their records come again. \
                 Lower max_bytes if the client times out. If the client or a proxy resets every connection after \
                 reading its response, create the instance with ignore.connection.resets=true."
            ),
        ))
    }

    fn is_loss(&mut self, delivery: Delivery) -> bool {
        match delivery {
            Delivery::Pending | Delivery::Lost => true,
            Delivery::Received => {
                self.resets = 0;
                false
            }
            Delivery::Reset if self.ignores_resets => false,
            Delivery::Reset => {
                self.resets = self.resets.saturating_add(1);
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reset_can_be_declared_harmless() {
        let deliveries = [Delivery::Pending, Delivery::Lost, Delivery::Reset, Delivery::Received];
        let losses = |ignores_resets| deliveries.map(|delivery| Handover::new(ignores_resets).is_loss(delivery));
        assert_eq!(losses(false), [true, true, true, false]);
        assert_eq!(losses(true), [true, true, false, false]);
    }
}
