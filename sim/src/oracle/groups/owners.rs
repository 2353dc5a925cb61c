//! Partition ownership in a group, as its members see it.

use std::collections::{BTreeMap, BTreeSet};

use super::Place;

/// The owners of a group's partitions, as its members see them.
#[derive(Debug, Default)]
pub struct Owners {
    /// How often the group has been removed.
    removals: u64,
    /// The incarnation of the group that each client has joined, if certain.
    incarnations: BTreeMap<usize, u64>,
    /// The assignments of each generation, as classic members have received them.
    generations: BTreeMap<Generation, BTreeMap<String, BTreeSet<Place>>>,
    /// Each client's partitions.
    holders: BTreeMap<usize, Holder>,
    /// Since when each member has owned what it owns, at the latest.
    since: BTreeMap<String, BTreeMap<Place, Generation>>,
    /// Members that the coordinator has removed and not readmitted.
    fenced: BTreeMap<String, Fencing>,
}

/// A generation or epoch, with the group's incarnation: generations restart when a group is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation {
    /// How often the group had been removed.
    pub incarnation: u64,
    /// The number.
    pub number: i32,
}

#[derive(Debug)]
struct Holder {
    member_id: String,
    is_classic: bool,
    epoch: i32,
    places: BTreeSet<Place>,
    /// Whether the current coordinator has responded to it. The previous one may have removed it just before failing.
    is_confirmed: bool,
}

#[derive(Debug)]
struct Fencing {
    at: u64,
    /// Whether no crash can have undone it.
    is_certain: bool,
}

/// An assignment, as a client has received it.
#[derive(Clone, Copy, Debug)]
pub struct Assigned<'a> {
    /// The client's number.
    pub client: usize,
    /// The member that it is.
    pub member_id: &'a str,
    /// Its generation, or its epoch.
    pub epoch: i32,
    /// Its partitions.
    pub places: &'a BTreeSet<Place>,
}

impl Owners {
    /// The newest generation whose assignment a member has received.
    pub fn generation(&self) -> Generation {
        let newest = self.generations.last_key_value().map(|(generation, _)| *generation);
        let none = Generation { incarnation: self.removals, number: -1 };
        newest.map_or(none, |newest| newest.max(none))
    }

    /// A client was admitted by a request sent in the given incarnation of the group. Returns whether that is still the
    /// current one.
    pub fn let_in(&mut self, client: usize, incarnation: u64) -> bool {
        let is_certain = incarnation == self.removals;
        match is_certain {
            true => self.incarnations.insert(client, incarnation),
            false => self.incarnations.remove(&client),
        };
        is_certain
    }

    /// A client's generation, if it is certain which incarnation of the group it has joined.
    pub fn generation_of(&self, client: usize, number: i32) -> Option<Generation> {
        self.incarnations.get(&client).map(|incarnation| Generation { incarnation: *incarnation, number })
    }

    /// A classic member has received its assignment. `owner` is its instance id or member id. Returns another owner of
    /// one of its partitions in that generation.
    pub fn synced(&mut self, assigned: Assigned<'_>, owner: &str) -> Option<(String, Place)> {
        self.hold(assigned, true);
        let generation = self.generation_of(assigned.client, assigned.epoch)?;
        let owners = self.generations.entry(generation).or_default();
        owners.insert(owner.to_owned(), assigned.places.clone());
        let others = owners.iter().filter(|(other, _)| *other != owner);
        others.filter_map(|(other, theirs)| Some((other.clone(), shared(theirs, assigned.places)?))).next()
    }

    /// A member of the consumer protocol knows its partitions, including those being revoked. Returns another current
    /// member that owns one of them, at any epoch.
    pub fn holds(&mut self, assigned: Assigned<'_>) -> Option<(String, Place)> {
        self.hold(assigned, false);
        if self.fenced.contains_key(assigned.member_id) {
            return None;
        }
        let rivals = self.holders.iter().filter(|(client, holder)| {
            let is_member = holder.is_confirmed && !self.fenced.contains_key(&holder.member_id);
            **client != assigned.client && !holder.is_classic && is_member
        });
        let mut shares =
            rivals.filter_map(|(_, rival)| Some((rival.member_id.clone(), shared(&rival.places, assigned.places)?)));
        shares.next()
    }

    fn hold(&mut self, assigned: Assigned<'_>, is_classic: bool) {
        let Assigned { client, member_id, epoch, places } = assigned;
        let before = self.since.remove(member_id).unwrap_or_default();
        if let Some(now) = self.generation_of(client, epoch) {
            let since = |place: &Place| {
                before.get(place).copied().filter(|since| since.incarnation == now.incarnation).unwrap_or(now)
            };
            let since = places.iter().map(|place| (*place, since(place))).collect();
            self.since.insert(member_id.to_owned(), since);
        }
        let (member_id, places) = (member_id.to_owned(), places.clone());
        let holder = Holder { member_id, is_classic, epoch, places, is_confirmed: true };
        self.holders.insert(client, holder);
    }

    /// A client reports that it owns only these partitions.
    pub fn keeps(&mut self, client: usize, places: &BTreeSet<Place>) {
        if let Some(holder) = self.holders.get_mut(&client) {
            holder.places.retain(|place| places.contains(place));
        }
    }

    /// A client has released all its partitions.
    pub fn gave_up(&mut self, client: usize) {
        self.holders.remove(&client);
    }

    /// The coordinator has removed the group.
    pub fn group_removed(&mut self) {
        self.removals += 1;
    }

    /// The coordinator has put a member out.
    pub fn fence(&mut self, member_id: &str, at: u64) {
        self.fenced.insert(member_id.to_owned(), Fencing { at, is_certain: true });
    }

    /// Coordinators may have lost their latest decisions.
    pub fn coordinators_died(&mut self) {
        self.fenced.values_mut().for_each(|fencing| fencing.is_certain = false);
        self.holders.values_mut().for_each(|holder| holder.is_confirmed = false);
    }

    /// The response to a request sent at `asked` shows that the coordinator knows the member.
    pub fn is_known(&mut self, member_id: &str, asked: u64) {
        if self.fenced.get(member_id).is_some_and(|fencing| fencing.at < asked) {
            self.fenced.remove(member_id);
        }
    }

    /// Whether the coordinator must reject a member's request sent at `asked`.
    pub fn is_fenced(&self, member_id: &str, asked: u64) -> bool {
        self.fenced.get(member_id).is_some_and(|fencing| fencing.is_certain && fencing.at < asked)
    }

    /// Since when a member has owned a place, at the latest.
    pub fn since(&self, member_id: &str, place: Place) -> Option<Generation> {
        self.since.get(member_id)?.get(&place).copied()
    }

    /// Whether this many clients share an epoch and own all these partitions between them.
    pub fn are_settled(&self, members: usize, mut places: impl Iterator<Item = Place>) -> bool {
        let epochs: BTreeSet<i32> = self.holders.values().map(|holder| holder.epoch).collect();
        let owned: BTreeSet<Place> = self.holders.values().flat_map(|holder| &holder.places).copied().collect();
        self.holders.len() == members && epochs.len() == 1 && places.all(|place| owned.contains(&place))
    }
}

fn shared(ones: &BTreeSet<Place>, others: &BTreeSet<Place>) -> Option<Place> {
    ones.intersection(others).next().copied()
}
