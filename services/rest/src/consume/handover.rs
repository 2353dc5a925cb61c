//! Decides whether the last response with records has reached its caller.

use std::time::Duration;

use highwater_http::{Delivery, Receipt};

use crate::Host;

/// How long a request waits for the previous response to be acknowledged, which TCP may delay by half a second.
const DELIVERY_WAIT: Duration = Duration::from_secs(1);
/// How often the receipt is checked meanwhile.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// The most resets in a row that count as losses. A caller that resets every connection would otherwise never advance.
const RESETS_MAX: u32 = 3;

/// The last response with records, until a later request depends on whether it has arrived.
#[derive(Default)]
pub(super) struct Handover {
    receipt: Option<Receipt>,
    /// How many responses in a row have ended in a reset.
    resets: u32,
}

impl Handover {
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

    fn is_loss(&mut self, delivery: Delivery) -> bool {
        match delivery {
            Delivery::Pending | Delivery::Lost => true,
            Delivery::Received => {
                self.resets = 0;
                false
            }
            Delivery::Reset => {
                self.resets = self.resets.saturating_add(1);
                self.resets <= RESETS_MAX
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_that_resets_every_connection_advances_unless_a_loss_is_certain() {
        use Delivery::{Lost, Received, Reset};
        let mut handover = Handover::default();
        let losses =
            [Reset, Reset, Reset, Reset, Lost, Reset, Received, Reset].map(|delivery| handover.is_loss(delivery));
        assert_eq!(losses, [true, true, true, false, true, false, false, true]);
    }
}
