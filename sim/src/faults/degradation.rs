//! Faults under which a component keeps working but is degraded, by some amount, until it is healed.

use std::time::Duration;

use super::{Fault, FaultClass};
use crate::rng::Stream;

/// The unit of a degradation's amount.
#[derive(Clone, Copy, Debug)]
pub(super) enum Measure {
    /// A rate per mille.
    PerMille,
    /// A factor.
    Times,
    /// Free bytes.
    Room,
    /// Bytes per second.
    Rate,
    /// A number of things.
    Count,
}

/// The properties of one degradation.
pub(super) struct Row {
    class: FaultClass,
    pub measure: Measure,
    /// The least and the most that is drawn.
    drawn: (u64, u64),
    pub is_of_network: bool,
    words: &'static str,
}

macro_rules! rows {
    ($(
        $(#[$says:meta])*
        $name:ident: $measure:ident $least:literal to $most:literal, is_of_network: $network:literal, $words:literal;
    )*) => {
        /// A kind of degradation. A new one needs a row here, a fault class, and its effect in `simulation/faults.rs`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Degradation {
            $($(#[$says])* $name,)*
        }

        impl Degradation {
            /// All of them.
            pub(super) const ALL: &[Self] = &[$(Self::$name),*];

            pub(super) const fn row(self) -> Row {
                match self {
                    $(Self::$name => Row {
                        class: FaultClass::$name,
                        measure: Measure::$measure,
                        drawn: ($least, $most),
                        is_of_network: $network,
                        words: $words,
                    },)*
                }
            }
        }
    };
}

rows! {
    /// Verbs of the file system fail with I/O errors.
    DiskErrors: PerMille 1 to 300, is_of_network: false, "disk fails {} of 1,000 calls";
    /// Syncs fail.
    SyncErrors: PerMille 10 to 500, is_of_network: false, "{} of 1,000 fsyncs fail";
    /// The file system has little free space.
    DiskFull: Room 1 to 50_000, is_of_network: false, "disk has only {} bytes free";
    /// Operations that need space fail at random with `ENOSPC`.
    DiskRefusals: PerMille 10 to 500, is_of_network: false, "{} of 1,000 disk calls fail with ENOSPC";
    /// Syncs take longer.
    SlowSync: Times 2 to 100, is_of_network: false, "fsyncs take {} times longer";
    /// Messages take longer.
    SlowNetwork: Times 2 to 50, is_of_network: true, "all messages take {} times longer";
    /// Messages lose a packet, which is retransmitted after a while. Later bytes on that connection wait, and those on
    /// other connections overtake it.
    LostPackets: PerMille 5 to 300, is_of_network: true, "{} of 1,000 messages lose a packet";
    /// Bits flip in what the broker sends and receives, and TCP does not notice.
    Noise: PerMille 1 to 300, is_of_network: false, "bits flip in {} of 1,000 messages";
    /// The records that a broker fetches arrive slowly, but without a pause.
    NarrowLink: Rate 5 to 50, is_of_network: false, "records arrive at {} bytes per second";
    /// Requests of a broker's earlier incarnation arrive while the next one runs.
    Echo: PerMille 100 to 700, is_of_network: false, "{} of 1,000 requests are followed by a stale one";
    /// Raft's messages and proposals of ISRs arrive a second time, up to seconds later.
    Repeat: PerMille 100 to 700, is_of_network: true, "{} of 1,000 inter-broker requests are duplicated";
    /// Only a few partition files can have unsynced writes at once, because each needs a descriptor.
    FewDescriptors: Count 1 to 4, is_of_network: false, "only {} file descriptors are left for partitions";
}

impl Degradation {
    /// Draws how much worse it is.
    pub(crate) fn draw(self, lasting: Duration, rng: &mut Stream) -> Fault {
        let (least, most) = self.row().drawn;
        Fault::Degraded(self, rng.skewed(least, most), lasting)
    }

    pub(super) fn class(self) -> FaultClass {
        self.row().class
    }

    /// Its label on the timeline.
    pub fn describe(self, amount: u64) -> String {
        self.row().words.replace("{}", &amount.to_string())
    }

    /// Whether it applies to the network rather than a broker.
    pub fn is_of_network(self) -> bool {
        self.row().is_of_network
    }
}
