//! Raft's `Ready` loop: writes go to the journal, and durable results go to Raft, the peers and the owner.

use std::hash::Hasher;
use std::io;

use bytes::Bytes;
use highwater_base::ids::RaftId;
use highwater_base::limits::QUORUM_MESSAGES_UNSENT_MAX;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;
use highwater_storage::disk::Disk;
use raft::eraftpb::{self, Entry, EntryType, MessageType};
use raft::{Ready, SnapshotStatus};
use siphasher::sip::SipHasher13;

use super::files::{self, SavedSnapshot};
use super::journal::{Journal, Mark, Write};
use super::members::Members;
use super::wire::{self, Change};
use super::{Committed, ELECTION_TICKS, Held, Quorum, QuorumEvent, payload_of};

impl Quorum {
    /// Runs the `Ready` loop until it needs a sync, a message or a tick.
    pub(super) fn pump(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        loop {
            self.pin_election_timeout();
            let mut has_progressed = false;
            while self.node.has_ready() {
                self.take_ready();
                has_progressed = true;
            }

            self.journal.flush(disk, now)?;
            has_progressed |= self.release();
            has_progressed |= self.apply();
            if !has_progressed {
                break;
            }
        }

        self.pin_election_timeout();
        self.report();
        Ok(())
    }

    /// Replaces Raft's randomized election timeout, which uses system entropy, with one derived from the seed.
    fn pin_election_timeout(&mut self) {
        let jitter = self.election_jitter();
        self.node.raft.set_randomized_election_timeout(ELECTION_TICKS + jitter);
    }

    /// The ticks added to the minimum election timeout; less than [`ELECTION_TICKS`].
    pub(super) fn election_jitter(&self) -> usize {
        let mut hasher = SipHasher13::new_with_keys(self.seed, self.node.raft.id);
        hasher.write_u64(self.node.raft.term);
        hasher.write_u64(self.campaigns);
        usize::try_from(hasher.finish() % ELECTION_TICKS as u64).expect("it is small")
    }

    fn take_ready(&mut self) {
        let mut ready = self.node.ready();
        if !ready.snapshot().is_empty() {
            self.install(&ready);
        }

        let entries = ready.take_entries();
        if let Some(first) = entries.first().map(|entry| entry.index) {
            let store = self.node.mut_store();

            // The leader's entries replace a diverging tail. The truncation must be durable before they are appended.
            if first <= store.last() {
                store.truncate(first);
                let first = if planted::is(Bug::CutTooMuch) { first - 1 } else { first };
                self.journal.push(Write::Truncate(first));
                self.journal.push(Write::Barrier);
            }

            store.append(&entries);
            self.log_bytes += entries.iter().map(|entry| entry.data.len() as u64).sum::<u64>();
            self.journal.push(Write::Append(entries));
        }

        let has_term = ready.must_sync() && ready.hs().is_some();
        if has_term {
            let state = self.hard_state();
            self.journal.push(Write::HardState(state));
        }

        // Raft lets a leader send entries while it writes them, but no message may leave before its term is durable.
        let mut messages = ready.take_persisted_messages();
        let immediate = ready.take_messages();
        let is_term_durable = !has_term && self.journal.is_term_durable();
        if is_term_durable || !immediate.is_empty() && planted::is(Bug::MessagesBeforeTerm) {
            self.send(immediate);
        } else {
            messages.extend(immediate);
        }

        self.journal.push(Write::Mark(Mark { ready: ready.number(), messages, has_term }));
        self.held.extend(ready.take_committed_entries().into_iter().map(Held::Entry));
        self.node.advance_append_async(ready);
    }

    /// Replaces the log and the unapplied entries with a leader's snapshot.
    fn install(&mut self, ready: &Ready) {
        let snapshot = snapshot_from_raft(ready.snapshot());
        // Committed entries match the leader's log. Later ones may diverge.
        let truncate_from = self.held.iter().rev().find_map(Held::entry).map_or(self.applied, |entry| entry.index) + 1;
        self.held.clear();

        // The snapshot must be durable before the entries that it replaces are truncated.
        self.journal.push(Write::Snapshot(snapshot.clone(), truncate_from));
        self.journal.push(Write::Barrier);
        self.journal.push(Write::Truncate(truncate_from));
        self.journal.push(Write::Barrier);

        self.node.mut_store().install(snapshot.clone());
        self.log_bytes = 0;
        self.held.push_back(Held::Snapshot(snapshot));
    }

    /// Sends the messages whose writes are durable.
    fn release(&mut self) -> bool {
        let mut has_progressed = false;
        while let Some(mark) = self.journal.take_durable() {
            has_progressed = true;
            self.node.on_persist_ready(mark.ready);
            self.send(mark.messages);
        }
        has_progressed
    }

    fn send(&mut self, messages: Vec<eraftpb::Message>) {
        for message in messages {
            let to = message.to;
            let is_snapshot = message.get_msg_type() == MessageType::MsgSnapshot;
            if self.messages.len() < QUORUM_MESSAGES_UNSENT_MAX {
                self.messages.push((RaftId(to), wire::encode(message)));
            }
            if is_snapshot {
                // The member's next acknowledgement shows whether the snapshot arrived. Heartbeats probe until then.
                self.node.report_snapshot(to, SnapshotStatus::Finish);
            }
        }
    }

    /// Applies committed entries. A membership change or a snapshot waits until it is durable.
    fn apply(&mut self) -> bool {
        let mut has_progressed = false;
        while let Some(held) = self.held.front() {
            let is_durable = match held {
                Held::Entry(entry) => {
                    entry.get_entry_type() == EntryType::EntryNormal || self.is_commit_durable(entry.index)
                }
                Held::Snapshot(snapshot) => self.node.raft.raft_log.persisted >= snapshot.position.index,
            };
            if !is_durable {
                break;
            }

            match self.held.pop_front().expect("it was just looked at") {
                Held::Entry(entry) => self.apply_entry(&entry),
                Held::Snapshot(snapshot) => self.apply_snapshot(snapshot),
            }
            self.node.advance_apply_to(self.applied);
            has_progressed = true;
        }
        has_progressed
    }

    /// Whether the durable commit index has reached `index`. If not, requests a write of the hard state.
    fn is_commit_durable(&mut self, index: u64) -> bool {
        if self.journal.durable_commit() >= index {
            return true;
        }

        let is_synced = self.journal.log().synced_offset() >= Journal::offset_after(index);
        if self.commit_asked < index && is_synced {
            self.commit_asked = index;
            let state = self.hard_state();
            self.journal.push(Write::HardState(state));
        }
        false
    }

    fn apply_entry(&mut self, entry: &Entry) {
        assert_eq!(entry.index, self.applied + 1, "entries are applied in order");
        self.applied = entry.index;
        let payload = payload_of(entry);
        if entry.get_entry_type() != EntryType::EntryNormal {
            self.apply_members(entry.data.clone());
        }
        self.committed.push(Committed::Entry { index: entry.index, payload });
    }

    fn apply_members(&mut self, data: Bytes) {
        // An invalid change is ignored, on every member alike.
        let Ok((change, members)) = Change::read(data) else { return };
        let Ok(configuration) = self.node.apply_conf_change(&change) else { return };

        // This leader inherited an entry that demotes it. Raft would let it keep leading, and drop its proposals.
        if let Some(term) = self.leading_term().filter(|_| !self.node.raft.promotable()) {
            self.node.raft.become_follower(term, raft::INVALID_ID);
        }

        let before = self.members.clone();
        self.members.replace(configuration.into(), members);
        self.report_members(&before);
    }

    fn apply_snapshot(&mut self, snapshot: SavedSnapshot) {
        let index = snapshot.position.index;
        assert!(index > self.applied, "a snapshot goes on where the log ended");
        self.applied = index;

        let before = self.members.clone();
        self.members.replace(snapshot.configuration, snapshot.members);
        self.report_members(&before);

        self.events.push(QuorumEvent::SnapshotInstalled { index });
        self.committed.push(Committed::Snapshot { index, payload: snapshot.payload });
    }

    fn report_members(&mut self, before: &Members) {
        for member in self.members.iter() {
            let is_voter = self.members.is_voter(member.id());
            let member = member.clone();
            if before.member(member.id()) != Some(&member) {
                self.events.push(QuorumEvent::MemberAdded(member.clone()));
            }
            if before.is_voter(member.id()) != is_voter {
                self.events.push(QuorumEvent::VoteChanged { member, is_voter });
            }
        }

        let gone = before.iter().filter(|member| self.members.member(member.id()).is_none()).cloned();
        self.events.extend(gone.map(QuorumEvent::MemberRemoved));
    }

    fn report(&mut self) {
        let standing = self.standing();
        if standing != self.reported {
            self.reported = standing;
            self.events.push(QuorumEvent::Standing(standing));
        }
    }

    /// Deletes the entries that a durable snapshot covers.
    pub(super) fn maybe_trim(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        let store = self.node.store();
        let newest = store.snapshot().map_or(0, |snapshot| snapshot.position.index);
        if newest <= self.journal.durable_snapshot() && store.start().index < newest {
            self.node.mut_store().compact();
        }
        self.journal.trim(disk, now, self.applied)
    }

    pub(super) fn hard_state(&self) -> files::HardState {
        let state = self.node.raft.hard_state();
        files::HardState { term: state.term, vote: state.vote, commit: state.commit }
    }
}

/// Converts a snapshot that `check` and Raft have accepted.
fn snapshot_from_raft(snapshot: &eraftpb::Snapshot) -> SavedSnapshot {
    let metadata = wire::SnapshotMetadata {
        configuration: Some(snapshot.get_metadata().get_conf_state().clone().into()),
        index: snapshot.get_metadata().index,
        term: snapshot.get_metadata().term,
    };
    let snapshot = wire::Snapshot { data: snapshot.data.clone(), metadata: Some(metadata) };
    SavedSnapshot::from_wire(snapshot).expect("a snapshot was checked before raft saw it")
}
