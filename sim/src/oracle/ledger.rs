//! Checks what `read_committed` consumers see against the outcomes reported to transactional producers.
//!
//! A transaction writes some entries to [`LEDGER`], and one to a key of [`BALANCES`], which is compacted. A group
//! copies the ledger to [`COPIES`].
//!
//! Properties:
//! * **NoDirtyRead**: no reader sees an entry before its commit was requested, or one of a transaction reported as
//!   aborted.
//! * **Atomicity**: a transaction that was reported as committed, or of which one entry was seen, has each of its
//!   entries exactly once.
//! * **ExactlyOnce**: the copies are the entries of the ledger, each exactly once.
//! * **NewestCommittedKept**: the last balance of each key is that of its last committed transaction.
//!
//! A hanging transaction keeps readers from reaching the end, which violates Liveness. [`logs`] checks the
//! replicas themselves.

mod logs;

use std::collections::BTreeMap;

use bytes::Bytes;

pub(super) use self::logs::batches;
use super::Violation;

/// The topic that writers enter things in.
pub const LEDGER: &str = "ledger";
/// The compacted one.
pub const BALANCES: &str = "balances";
/// The one that copiers write.
pub const COPIES: &str = "copies";
/// All three.
pub const TOPICS: [&str; 3] = [LEDGER, BALANCES, COPIES];

/// The group that copies the ledger.
pub const COPIERS: &str = "copiers";

/// The outcomes of transactions, against which `read_committed` reads are checked.
#[derive(Debug, Default)]
pub struct Ledger {
    transactions: Vec<Transaction>,
    pub(super) logs: logs::Logs,
    /// Up to where each partition of the ledger is copied.
    pub copied_to: BTreeMap<i32, i64>,
}

#[derive(Debug)]
struct Transaction {
    entries: usize,
    fate: Fate,
    /// The key and offset of its balance, once that is acknowledged.
    balance: Option<(u8, i64)>,
}

/// The known outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Its commit has not been requested.
    Open,
    /// Its commit has been requested.
    Undecided,
    /// The commit was acknowledged, or a reader has seen one of its entries.
    Committed,
    /// The abort was reported to its producer.
    Aborted,
}

/// The identity of a ledger record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The number of its transaction.
    pub transaction: usize,
    /// Its own number there.
    pub index: usize,
}

/// What a reader has found in all three topics.
#[derive(Clone, Debug, Default)]
pub struct Books {
    /// How often each entry is in the ledger.
    pub ledger: BTreeMap<Entry, usize>,
    /// The same for the copies.
    pub copies: BTreeMap<Entry, usize>,
    /// The transaction of each key's last balance.
    pub balances: BTreeMap<u8, usize>,
}

impl Ledger {
    /// Starts a transaction with this many entries, and returns its number.
    pub fn begin(&mut self, entries: usize) -> usize {
        self.transactions.push(Transaction { entries, fate: Fate::Open, balance: None });
        self.transactions.len() - 1
    }

    /// Its balance is acknowledged.
    pub fn note_balance(&mut self, transaction: usize, key: u8, offset: i64) {
        self.transactions[transaction].balance = Some((key, offset));
    }

    /// Updates its known outcome.
    ///
    /// # Errors
    /// The new outcome contradicts the old one.
    pub fn learn(&mut self, transaction: usize, fate: Fate) -> Result<(), Violation> {
        match (std::mem::replace(&mut self.transactions[transaction].fate, fate), fate) {
            (before @ (Fate::Open | Fate::Aborted), Fate::Committed) | (before @ Fate::Committed, Fate::Aborted) => {
                Err(Violation {
                    property: "NoDirtyRead",
                    witness: format!("transaction {transaction} was {before:?}, but now appears as {fate:?}"),
                })
            }
            _ => Ok(()),
        }
    }

    /// Judges all that is there in the end.
    ///
    /// # Errors
    /// The first property that does not hold.
    pub fn judge(&self, books: &Books) -> Result<(), Violation> {
        let committed = || self.transactions.iter().enumerate().filter(|(_, known)| known.fate == Fate::Committed);
        let entries = committed()
            .flat_map(|(transaction, known)| (0..known.entries).map(move |index| (Entry { transaction, index }, 1)))
            .collect();
        same("Atomicity", &entries, &books.ledger)?;
        // A shrunk case may have no copier.
        if !self.copied_to.is_empty() {
            same("ExactlyOnce", &entries, &books.copies)?;
        }
        let by_offset: BTreeMap<_, _> =
            committed().filter_map(|(number, known)| Some((known.balance?, number))).collect();
        same(
            "NewestCommittedKept",
            &by_offset.into_iter().map(|((key, _), number)| (key, number)).collect(),
            &books.balances,
        )
    }
}

impl Entry {
    /// As a record's value.
    pub fn to_value(self) -> Bytes {
        format!("{}.{}", self.transaction, self.index).into()
    }

    /// From a record's value.
    ///
    /// # Panics
    /// If no client has written that.
    pub fn of(value: Option<&Bytes>) -> Self {
        let parse = || {
            let (transaction, index) = str::from_utf8(value?).ok()?.split_once('.')?;
            Some(Self { transaction: transaction.parse().ok()?, index: index.parse().ok()? })
        };
        parse().expect("a reader gets what was written")
    }
}

fn same<K: Ord + std::fmt::Debug>(
    property: &'static str,
    due: &BTreeMap<K, usize>,
    found: &BTreeMap<K, usize>,
) -> Result<(), Violation> {
    match due.keys().chain(found.keys()).find(|key| due.get(key) != found.get(key)) {
        Some(key) => Err(Violation {
            property,
            witness: format!("for {key:?}, expected {:?} and found {:?}", due.get(key), found.get(key)),
        }),
        None => Ok(()),
    }
}
