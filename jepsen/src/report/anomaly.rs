//! The kinds of anomalies, their names and what they mean.

use std::str::FromStr;

macro_rules! anomalies {
    ($($kind:ident $name:literal $meaning:literal)*) => {
        /// What a history may show that it should not, or that is worth counting.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Anomaly {
            $(#[doc = $meaning] $kind,)*
        }

        impl Anomaly {
            /// All of them.
            pub const ALL: &[Anomaly] = &[$(Anomaly::$kind),*];

            /// The anomaly's name in reports and on the command line.
            pub fn name(self) -> &'static str {
                match self { $(Anomaly::$kind => $name),* }
            }

            /// A one-line description.
            pub fn meaning(self) -> &'static str {
                match self { $(Anomaly::$kind => $meaning),* }
            }
        }
    };
}

anomalies! {
    InconsistentOffsets "inconsistent-offsets" "one offset holds two different records"
    Duplicate "duplicate" "a record appears at two offsets"
    LostWrite "lost-write" "a written record is never read, although later ones are"
    AbortedRead "aborted-read" "a record is read although its send failed"
    PrecommittedRead "precommitted-read" "a transaction reads its own uncommitted write"
    Phantom "phantom" "a record is read that was never sent"
    Unseen "unseen" "an acknowledged record is missing from the final read"
    IntPollSkip "int-poll-skip" "one operation skips records of a partition"
    IntNonmonotonicPoll "int-nonmonotonic-poll" "one operation reads a partition backwards"
    PollSkip "poll-skip" "a process skips records between two polls"
    NonmonotonicPoll "nonmonotonic-poll" "a process reads records again that it has already read"
    IntNonmonotonicSend "int-nonmonotonic-send" "records of one operation are not stored in the order in which they were sent"
    NonmonotonicSend "nonmonotonic-send" "records of one process are not stored in the order in which they were sent"
    IntSendSkip "int-send-skip" "records of one operation are interleaved with those of others"
    G0 "G0" "operations form a cycle of write-write dependencies"
    G1c "G1c" "information flows between operations in a cycle"
    GSingle "G-single" "operations form a cycle with one read-write anti-dependency"
    G2 "G2" "operations form a cycle with several read-write anti-dependencies"
    CommitRegression "commit-regression" "a group fetches an offset that a later commit had already replaced"
    OffsetsOutOfOrder "offsets-out-of-order" "the offset commits and fetches of a group are not linearizable"
    DoubleOwnership "double-ownership" "two members of a group own a partition at the same time"
    MetadataOutOfOrder "metadata-out-of-order" "the metadata operations on a topic are not linearizable"
    LostRecord "lost-record" "a share group ends without accepting a record or giving up on it"
    FinishedRedelivery "finished-redelivery" "a record is delivered after its acceptance or rejection was confirmed"
    KeyOutOfOrder "key-out-of-order" "a record is delivered before an earlier one of its key is finished"
    MissingDeadLetter "missing-dead-letter" "a rejected or exhausted record has no dead letter"
    UnjustifiedDeadLetter "unjustified-dead-letter" "a record has a dead letter without being rejected or exhausted"
    EarlyRedelivery "early-redelivery" "a released record is delivered before its backoff has ended"
}

impl FromStr for Anomaly {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = Self::ALL.iter().find(|anomaly| anomaly.name() == name);
        let names = || Self::ALL.iter().map(|anomaly| anomaly.name()).collect::<Vec<_>>().join(", ");
        known.copied().ok_or_else(|| format!("unknown anomaly {name:?}: expected one of {}", names()))
    }
}
