//! One directory: the entries that the process sees, and those that would survive a power loss.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::InodeId;

/// A change to a directory's entries since its last sync.
#[derive(Clone, Debug)]
struct NameOp {
    seq: u64,
    /// The changed names, and their new inodes.
    changes: Vec<(String, Option<InodeId>)>,
    /// The other directory of a rename that left this one: both halves survive, or neither.
    partner: Option<InodeId>,
}

/// A directory and its unsynced operations.
#[derive(Clone, Debug, Default)]
pub(super) struct DirectoryImage {
    live: BTreeMap<String, InodeId>,
    durable: BTreeMap<String, InodeId>,
    unsynced: VecDeque<NameOp>,
}

impl DirectoryImage {
    pub(super) fn names(&self) -> &BTreeMap<String, InodeId> {
        &self.live
    }

    /// The inodes that may have a name here after a crash.
    pub(super) fn reachable(&self) -> BTreeSet<InodeId> {
        let unsynced = self.unsynced.iter().flat_map(|op| &op.changes).filter_map(|(_, inode)| *inode);
        self.durable.values().chain(self.live.values()).copied().chain(unsynced).collect()
    }

    /// Undoes the replacement of a file, so that its name leads to `earlier` again. Returns whether the name was in
    /// this directory.
    pub(super) fn take_back(&mut self, files: &[InodeId], earlier: Option<InodeId>) -> bool {
        let has_name = |(_, there): &(&String, &InodeId)| files.last() == Some(there);
        let Some(name) = self.live.iter().find(has_name).map(|(name, _)| name.clone()) else { return false };
        let gives_name = |change: &(String, Option<InodeId>)| change.1.is_some_and(|inode| files.contains(&inode));
        self.unsynced.retain(|op| !op.changes.iter().any(gives_name));
        set(&mut self.live, &(name, earlier));
        true
    }

    /// Whether the directory has an entry of this name.
    pub(super) fn has(&self, inode: InodeId) -> bool {
        self.live.values().any(|there| *there == inode)
    }

    /// Changes names, visible at once.
    pub(super) fn change(&mut self, seq: u64, changes: Vec<(String, Option<InodeId>)>, partner: Option<InodeId>) {
        changes.iter().for_each(|change| set(&mut self.live, change));
        self.unsynced.push_back(NameOp { seq, changes, partner });
    }

    /// Marks all changes up to an operation as durable; returns the other directories that this affects, and up to
    /// which operation.
    pub(super) fn make_durable(&mut self, upto: u64) -> Vec<(InodeId, u64)> {
        let mut partners = Vec::new();
        while let Some(op) = self.unsynced.pop_front_if(|op| op.seq <= upto) {
            op.changes.iter().for_each(|change| set(&mut self.durable, change));
            partners.extend(op.partner.map(|partner| (partner, op.seq)));
        }
        partners
    }

    /// The operations that a loss of power may undo.
    pub(super) fn unsynced(&self) -> impl Iterator<Item = u64> + '_ {
        self.unsynced.iter().map(|op| op.seq)
    }

    /// The directory as it is found after power was lost, given the operations that survived.
    pub(super) fn after_power_loss(&self, survived: &BTreeSet<u64>) -> Self {
        let mut names = self.durable.clone();
        for op in self.unsynced.iter().filter(|op| survived.contains(&op.seq)) {
            for change in &op.changes {
                // An inode that was renamed twice, the first time in vain, must not keep its oldest name too.
                names.retain(|_, inode| change.1 != Some(*inode));
                set(&mut names, change);
            }
        }
        Self { live: names.clone(), durable: names, unsynced: VecDeque::new() }
    }
}

fn set(names: &mut BTreeMap<String, InodeId>, (name, inode): &(String, Option<InodeId>)) {
    match inode {
        Some(inode) => names.insert(name.clone(), *inode),
        None => names.remove(name),
    };
}
