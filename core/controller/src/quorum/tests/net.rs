//! The environment of a few members: time, network, disks, processes, and a source of proposals and membership changes.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{Offset, RaftId};
use highwater_base::time::{Instant, Now};
use highwater_metadata::record::Id;
use highwater_storage::disk::LogPath;
use highwater_storage::disk::memory::{MemoryDisk, SyncPoint};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::oracle::Oracle;
use crate::quorum::{Member, MemberChange, Quorum, QuorumConfig, QuorumEvent, Role};

const MS: u64 = 1_000_000;

/// The faults of a run.
#[derive(Clone, Copy, Debug)]
pub struct Faults {
    pub network: bool,
    pub crashes: bool,
    pub power: bool,
    pub wipes: bool,
}

impl Faults {
    pub fn all() -> Self {
        Self { network: true, crashes: true, power: true, wipes: true }
    }

    pub fn none() -> Self {
        Self { network: false, crashes: false, power: false, wipes: false }
    }
}

/// A node: its disk, and its process while that runs.
pub struct Node {
    pub disk: MemoryDisk,
    pub quorum: Option<Quorum>,
    /// The sync under way: when it ends, and what it covers.
    sync: Option<(u64, SyncPoint)>,
    /// As in the controller's shard, it becomes durable with the sync after the one that it describes.
    recovery_point: Offset,
    /// A process that is stopped sees nothing until then.
    paused_until: u64,
    starts: u64,
}

/// A message on its way.
struct InFlight {
    due: u64,
    from: (usize, RaftId),
    to: RaftId,
    bytes: Bytes,
}

pub struct Net {
    pub seed: u64,
    pub random: ChaCha8Rng,
    pub now: u64,
    pub nodes: Vec<Node>,
    flying: Vec<InFlight>,
    /// Links that carry nothing, in one direction.
    pub cut: BTreeSet<(usize, usize)>,
    pub faults: Faults,
    pub oracle: Oracle,
    proposals: u64,
    /// Whether learners are promoted once they are nearly caught up. In some runs the first node stays the only voter.
    promotes: bool,
}

impl Net {
    /// A network in which the first node bootstraps a quorum, and the others wait to be added.
    pub fn new(seed: u64, voters: usize, faults: Faults) -> Self {
        let random = ChaCha8Rng::seed_from_u64(seed);
        let mut net = Self {
            seed,
            random,
            now: 0,
            nodes: Vec::new(),
            flying: Vec::new(),
            cut: BTreeSet::new(),
            faults: Faults::none(),
            oracle: Oracle::new(seed),
            proposals: 0,
            promotes: !seed.is_multiple_of(4),
        };
        for node in 0..voters {
            net.nodes.push(Node {
                disk: MemoryDisk::new(),
                quorum: None,
                sync: None,
                recovery_point: Offset(0),
                paused_until: 0,
                starts: 0,
            });
            net.start(node);
        }
        net.bootstrap(0);
        net.settle();
        net.faults = faults;
        net
    }

    pub fn draw(&mut self, below: u64) -> u64 {
        self.random.next_u64() % below
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.draw(100) < percent
    }

    pub fn time(&self) -> Now {
        Now { mono: Instant(self.now), ..Now::default() }
    }

    fn bootstrap(&mut self, node: usize) {
        let now = self.time();
        let Node { disk, quorum, .. } = &mut self.nodes[node];
        let quorum = quorum.as_mut().expect("the founder runs");
        let founder = member(node, quorum.id());
        quorum.bootstrap(disk, now, founder, Oracle::empty()).unwrap();
        self.after(node);
    }

    /// Starts a node's process on what its disk has.
    pub fn start(&mut self, node: usize) {
        let now = self.time();
        let fresh_id = RaftId(self.random.next_u64().max(1));
        let at = &mut self.nodes[node];
        at.starts += 1;
        let seed = self.seed ^ (at.starts << 32) ^ node as u64;
        let config = QuorumConfig { election_timeout: Duration::from_millis(1000), seed, fresh_id };
        let dir = LogPath::root().join("log");
        let opened = Quorum::open(&mut at.disk, dir, at.recovery_point, &config, now);
        let (quorum, _) = opened.unwrap_or_else(|error| panic!("seed {}: node {node}: {error}", self.seed));
        self.oracle.started(&quorum);
        at.quorum = Some(quorum);
        self.oracle.forget_state(node);
        self.after(node);
    }

    /// Ends a node's process; with `power`, what was not synced may be gone.
    pub fn stop(&mut self, node: usize, power: bool) {
        let mut draws = ChaCha8Rng::seed_from_u64(self.random.next_u64());
        let bias = self.draw(3);
        let at = &mut self.nodes[node];
        at.quorum = None;
        at.sync = None;
        if power {
            at.disk = at.disk.lose_power(|| match bias {
                0 => false,
                1 => draws.next_u64().is_multiple_of(2),
                _ => !draws.next_u64().is_multiple_of(4),
            });
        }
    }

    /// A node comes back with an empty disk.
    pub fn wipe(&mut self, node: usize) {
        self.stop(node, false);
        self.nodes[node].disk = MemoryDisk::new();
        self.nodes[node].recovery_point = Offset(0);
        self.start(node);
    }

    /// The node that leads in the newest term, if one does.
    pub fn leader(&self) -> Option<usize> {
        let led =
            self.nodes.iter().enumerate().filter_map(|(node, at)| Some((at.quorum.as_ref()?.leading_term()?, node)));
        led.max().map(|(_, node)| node)
    }

    pub fn quorum(&self, node: usize) -> &Quorum {
        self.nodes[node].quorum.as_ref().expect("the node runs")
    }

    /// Lets something be decided, if this node leads. Returns its index.
    pub fn propose(&mut self, node: usize) -> Option<u64> {
        self.proposals += 1;
        let len = 8 + usize::try_from(self.draw(150)).unwrap();
        let mut payload = vec![0; len];
        payload[..8].copy_from_slice(&self.proposals.to_be_bytes());
        let now = self.time();
        let Node { disk, quorum, .. } = &mut self.nodes[node];
        let proposed = quorum.as_mut()?.propose(disk, now, payload.into()).ok();
        self.after(node);
        proposed
    }

    /// Tells a node that its connection to another broke.
    pub fn break_connection(&mut self, node: usize, to: RaftId) {
        let now = self.time();
        let Node { disk, quorum, .. } = &mut self.nodes[node];
        quorum.as_mut().expect("the node runs").report_broken(disk, now, to).unwrap();
        self.after(node);
    }

    /// Makes a node take a snapshot, whether one is due or not.
    pub fn snapshot(&mut self, node: usize) {
        let now = self.time();
        let state = self.oracle.state(node);
        let Node { disk, quorum, .. } = &mut self.nodes[node];
        quorum.as_mut().expect("the node runs").save_snapshot(disk, now, state).unwrap();
        self.after(node);
    }

    /// Makes a leader transfer leadership.
    pub fn transfer(&mut self, node: usize, to: usize) {
        let (now, to) = (self.time(), self.quorum(to).id());
        let Node { disk, quorum, .. } = &mut self.nodes[node];
        quorum.as_mut().expect("the node runs").transfer(disk, now, to).unwrap();
        self.after(node);
    }

    /// Asks a node for other members, as a controller would.
    pub fn change(&mut self, node: usize, changes: &[MemberChange]) -> bool {
        let now = self.time();
        let Node { disk, quorum, .. } = &mut self.nodes[node];
        let Some(quorum) = quorum else { return false };
        let is_asked = quorum.propose_members(disk, now, changes).unwrap().is_ok();
        self.after(node);
        is_asked
    }

    /// Manages members as a controller would: adds new nodes, promotes those nearly caught up, and removes wiped ones.
    fn tend_members(&mut self) {
        let Some(leader) = self.leader() else { return };
        let quorum = self.quorum(leader);
        let (members, last) = (quorum.members().clone(), quorum.last_index());
        for node in 0..self.nodes.len() {
            let Some(id) = self.nodes[node].quorum.as_ref().map(Quorum::id) else { continue };
            let gone: Vec<_> =
                members.iter().filter(|member| member.node_id == node as i32 && member.id() != id).collect();
            let changes: Vec<_> = gone.iter().map(|member| MemberChange::Remove(member.id())).collect();
            let matched = quorum.progress().find(|(known, _)| *known == id).map_or(0, |(_, matched)| matched);
            let changes = match members.member(id) {
                None => [changes, vec![MemberChange::AddLearner(member(node, id))]].concat(),
                Some(_) if members.is_voter(id) || matched + 10 < last || !self.promotes => changes,
                Some(_) => [changes, vec![MemberChange::Promote(id)]].concat(),
            };
            if !changes.is_empty() {
                self.change(leader, &changes);
                return;
            }
        }
    }

    /// A few hundred random things happen.
    pub fn run(&mut self, steps: u64) {
        for _ in 0..steps {
            match self.draw(20) {
                0..=5 => _ = self.leader().and_then(|leader| self.propose(leader)),
                6 => self.tend_members(),
                7 => self.disturb(),
                8 => {
                    let any = usize::try_from(self.draw(self.nodes.len() as u64)).unwrap();
                    self.propose(any);
                }
                _ => {}
            }
            let pass = self.draw(120) * MS;
            self.pass(pass);
        }
    }

    /// Heals everything, and waits until all members are one again.
    pub fn heal_and_converge(&mut self) {
        self.faults = Faults::none();
        self.promotes = true;
        self.cut.clear();
        for node in 0..self.nodes.len() {
            self.nodes[node].paused_until = 0;
            if self.nodes[node].quorum.is_none() {
                self.start(node);
            }
        }
        for _ in 0..400 {
            self.pass(100 * MS);
            self.tend_members();
            if let Some(leader) = self.leader() {
                self.propose(leader);
            }
            if self.has_converged() {
                self.oracle.check_logs(self.nodes.iter().filter_map(|node| node.quorum.as_ref()));
                return;
            }
        }
        let standings: Vec<_> = self
            .nodes
            .iter()
            .map(|node| node.quorum.as_ref().map(|quorum| (quorum.standing(), quorum.applied_index())))
            .collect();
        panic!("seed {}: the members do not become one: {standings:?}", self.seed);
    }

    fn has_converged(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let all = self.nodes.len();
        let (last, members) = (self.quorum(leader).applied_index(), self.quorum(leader).members());
        let is_one = members.voters().count() == all && members.iter().count() == all && !members.is_joint();
        let is_near = |node: &Node| node.quorum.as_ref().is_some_and(|quorum| quorum.applied_index() + 20 > last);
        is_one && self.proposals > 0 && self.nodes.iter().all(is_near) && self.oracle.committed() + 5 > last
    }

    /// Injects one fault, if the run has any.
    fn disturb(&mut self) {
        let node = usize::try_from(self.draw(self.nodes.len() as u64)).unwrap();
        let other = usize::try_from(self.draw(self.nodes.len() as u64)).unwrap();
        match self.draw(10) {
            0 | 1 if self.faults.network && node != other => _ = self.cut.insert((node, other)),
            2 if self.faults.network => {
                for other in 0..self.nodes.len() {
                    self.cut.extend([(node, other), (other, node)].into_iter().filter(|(from, to)| from != to));
                }
            }
            3 if self.faults.crashes => self.nodes[node].paused_until = self.now + self.random.next_u64() % (5000 * MS),
            4 if self.faults.crashes => self.stop(node, false),
            5 if self.faults.power => self.stop(node, true),
            6 if self.faults.power && self.chance(30) => (0..self.nodes.len()).for_each(|node| self.stop(node, true)),
            7 if self.faults.wipes && self.chance(20) && self.may_wipe(node) => self.wipe(node),
            _ => {
                self.cut.clear();
                for node in 0..self.nodes.len() {
                    if self.nodes[node].quorum.is_none() {
                        self.start(node);
                    }
                }
            }
        }
    }

    /// A quorum survives the loss of fewer than half of its voters, and of one at a time while it recovers.
    fn may_wipe(&self, node: usize) -> bool {
        let is_whole = |node: &Node| {
            node.quorum.as_ref().is_some_and(|quorum| {
                quorum.members().voters().count() == self.nodes.len() && quorum.members().is_voter(quorum.id())
            })
        };
        self.nodes.iter().all(is_whole) && self.leader().is_some_and(|leader| leader != node)
    }

    /// Lets everything that is under way arrive, and be synced.
    pub fn settle(&mut self) {
        self.pass(50 * MS);
    }

    /// Time passes, and what is due happens.
    pub fn pass(&mut self, nanos: u64) {
        let until = self.now + nanos;
        while let Some(due) = self.next_due().filter(|due| *due <= until) {
            self.now = self.now.max(due);
            self.happen();
        }
        self.now = until;
    }

    fn next_due(&self) -> Option<u64> {
        let nodes = self.nodes.iter().filter(|node| node.quorum.is_some()).flat_map(|node| {
            let tick = node.quorum.as_ref().and_then(Quorum::poll_timeout).map(|due| due.0);
            let sync = node.sync.as_ref().map(|(due, _)| *due);
            [tick, sync].into_iter().flatten().map(|due| due.max(node.paused_until))
        });
        nodes.chain(self.flying.iter().map(|message| message.due)).min()
    }

    fn happen(&mut self) {
        let now = self.time();
        for node in 0..self.nodes.len() {
            let at = &mut self.nodes[node];
            let Some(quorum) = at.quorum.as_mut().filter(|_| at.paused_until <= self.now) else { continue };
            if let Some((_, point)) = at.sync.take_if(|(due, _)| *due <= self.now) {
                at.disk.end_sync(point);
                at.recovery_point = quorum.recovery_point();
                quorum.handle_synced(&mut at.disk, now).unwrap();
                self.after(node);
                continue;
            }
            if quorum.poll_timeout().is_some_and(|due| due.0 <= self.now) {
                quorum.handle_timeout(&mut at.disk, now).unwrap();
                self.after(node);
            }
        }
        let due: Vec<_> = self.flying.extract_if(.., |message| message.due <= now.mono.0).collect();
        for message in due {
            self.deliver(message);
        }
    }

    fn deliver(&mut self, message: InFlight) {
        let now = self.time();
        let runs = |node: &Node| node.quorum.as_ref().is_some_and(|quorum| quorum.id() == message.to);
        let Some(to) = self.nodes.iter().position(runs) else { return };
        if self.cut.contains(&(message.from.0, to)) {
            return;
        }
        let paused_until = self.nodes[to].paused_until;
        if paused_until > self.now {
            self.flying.push(InFlight { due: paused_until, ..message });
            return;
        }
        let Node { disk, quorum, .. } = &mut self.nodes[to];
        let quorum = quorum.as_mut().expect("it was just found");
        quorum.step(disk, now, message.from.1, message.bytes, |_, _| Ok(())).unwrap();
        self.after(to);
    }

    /// Carries out what a node wants, and looks at what it has become.
    fn after(&mut self, node: usize) {
        let now = self.time();
        let mut sent = Vec::new();
        {
            let Node { disk, quorum, sync, .. } = &mut self.nodes[node];
            let quorum = quorum.as_mut().expect("it has just done something");
            for committed in quorum.take_committed() {
                self.oracle.committed_on(node, quorum, committed);
            }
            if quorum.wants_snapshot() || self.random.next_u64().is_multiple_of(150) && quorum.is_active_controller() {
                let applied = self.oracle.state(node);
                quorum.save_snapshot(disk, now, applied).unwrap();
                for committed in quorum.take_committed() {
                    self.oracle.committed_on(node, quorum, committed);
                }
            }
            if sync.is_none()
                && quorum.needs_sync()
                && let Some(dirty) = quorum.dirty(disk)
            {
                let took = (1 + self.random.next_u64() % 20) * MS;
                *sync = Some((self.now + took, disk.begin_sync(&dirty.files, &dirty.directories)));
            }
            for event in quorum.take_events() {
                assert!(!matches!(event, QuorumEvent::MessageRefused { .. }), "seed {}: {event:?}", self.seed);
            }
            sent.extend(quorum.take_messages());
            quorum.check();
            self.oracle.look_at(quorum);
        }
        let quorum = self.nodes[node].quorum.as_ref().expect("it still runs");
        let id = quorum.id();
        if quorum.role() == Role::Leader {
            self.oracle.leads(quorum);
        }
        for (to, bytes) in sent {
            self.oracle.sent(id, &bytes);
            self.send((node, id), to, bytes);
        }
    }

    fn send(&mut self, from: (usize, RaftId), to: RaftId, bytes: Bytes) {
        let copies = match self.draw(100) {
            0..10 if self.faults.network => 0,
            10..15 if self.faults.network => 2,
            _ => 1,
        };
        for _ in 0..copies {
            let slow = if self.faults.network && self.chance(5) { 2000 } else { 10 };
            let due = self.now + (1 + self.draw(slow)) * MS;
            self.flying.push(InFlight { due, from, to, bytes: bytes.clone() });
        }
    }
}

pub fn member(node: usize, id: RaftId) -> Member {
    let node_id = i32::try_from(node).unwrap();
    Member { raft_id: id.0, node_id, directory_id: Id::new(1), host: "localhost".into(), port: 1, ..Member::default() }
}
