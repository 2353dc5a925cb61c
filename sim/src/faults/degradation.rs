//! What goes on, but worse than it should, until it is mended. How much worse is a number.

use std::time::Duration;

use super::{Fault, FaultClass};
use crate::rng::Stream;

/// In what a number says how much worse something is.
#[derive(Clone, Copy, Debug)]
pub(super) enum Measure {
    /// So many of a thousand.
    PerMille,
    /// So many times.
    Times,
    /// So many bytes are left.
    Room,
    /// So many bytes in a second.
    Rate,
}

/// What holds for each of them.
pub(super) struct Row {
    class: FaultClass,
    pub measure: Measure,
    /// The least and the most that is drawn.
    drawn: (u64, u64),
    pub is_of_network: bool,
    words: &'static str,
}

macro_rules! rows {
    ($($(#[$says:meta])* $name:ident: $measure:ident $least:literal to $most:literal, is_of_network: $network:literal, $words:literal;)*) => {
        /// What can be worse. A new one is a row here, a class, and what it does in `world/faults.rs`.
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
    /// The file system has only so much room.
    DiskFull: Room 1 to 50_000, is_of_network: false, "disk has only {} bytes free";
    /// Verbs that need room are told at random that there is none.
    DiskRefusals: PerMille 10 to 500, is_of_network: false, "{} of 1,000 disk calls fail with ENOSPC";
    /// Syncs take longer.
    SlowSync: Times 2 to 100, is_of_network: false, "fsyncs take {} times longer";
    /// Messages take longer.
    SlowNetwork: Times 2 to 50, is_of_network: true, "all messages take {} times longer";
    /// Messages lose a packet. Each is sent again after a while, and all that was said behind it on its connection waits; what is said
    /// on others overtakes it.
    LostPackets: PerMille 5 to 300, is_of_network: true, "{} of 1,000 messages lose a packet";
    /// Bits flip in what the broker sends and receives, and TCP does not notice.
    Noise: PerMille 1 to 300, is_of_network: false, "bits flip in {} of 1,000 messages";
    /// The records that a broker fetches arrive slowly, but without a pause.
    NarrowLink: Rate 5 to 50, is_of_network: false, "records arrive at {} bytes per second";
    /// Requests of a broker's earlier life arrive while the next one runs.
    Echo: PerMille 100 to 700, is_of_network: false, "{} of 1,000 requests are followed by one from an earlier incarnation";
    /// Raft's messages and proposals of ISRs arrive a second time, up to seconds later.
    Repeat: PerMille 100 to 700, is_of_network: true, "{} of 1,000 inter-broker requests are duplicated";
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

    /// How people say it.
    pub fn describe(self, amount: u64) -> String {
        self.row().words.replace("{}", &amount.to_string())
    }

    /// Whether it strikes the network, not a broker.
    pub fn is_of_network(self) -> bool {
        self.row().is_of_network
    }
}
