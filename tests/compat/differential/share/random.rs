//! Random commands for two members that read one partition, and for an administrator.
//!
//! No response may depend on timing. So the partition never runs out of records, no session is closed, and a fetch
//! releases nothing.

use super::{MEMBERS, Members};
use crate::dice::Dice;

/// The length of a random conversation.
pub(super) const STEPS: u32 = 120;

pub(super) fn command(dice: &mut Dice, members: &Members) -> String {
    let member = dice.pick(&MEMBERS);
    let command = match dice.below(20) {
        0..5 => format!("fetch exact max={} {}", 1 + dice.below(4), session(dice)),
        5..13 => acknowledge(dice, members, member),
        13 => "offsets".to_owned(),
        14..17 => heartbeat(dice, members.member(member).epoch),
        _ => administer(dice),
    };
    format!("{command} member={member}")
}

/// Mostly nothing, which stands for the session's next epoch.
fn session(dice: &mut Dice) -> &'static str {
    if dice.once_in(10) { dice.pick(&["epoch=0", "epoch=1", "epoch=999", "epoch=-2", "group=null"]) } else { "" }
}

fn acknowledge(dice: &mut Dice, members: &Members, member: &str) -> String {
    let count = dice.pick(&[1, 1, 1, 2]);
    let mut ranges: Vec<_> = (0..count).map(|_| range(dice, members, member)).collect();
    if !dice.once_in(4) {
        ranges.sort_unstable();
    }
    // Kafka overlooks an overlap of one offset, and may then apply what Highwater rejects.
    ranges.dedup_by(|(first, _), (_, previous_last)| first == previous_last);

    let ranges: Vec<_> = ranges.into_iter().map(|(first, last)| with_types(dice, first, last)).collect();
    let ranges = ranges.join(",");
    let mode = if ranges.contains("renew") && !dice.once_in(5) { "renew" } else { "" };
    format!("ack ranges={ranges} {mode} {}", session(dice))
}

/// Mostly a range that the member has acquired lately. It may be finished by now, foreign, shifted or reversed.
fn range(dice: &mut Dice, members: &Members, member: &str) -> (i64, i64) {
    let acquired = members.member(if dice.once_in(5) { dice.pick(&MEMBERS) } else { member }).acquired;
    let chosen = acquired.iter().rev().take(1 + dice.below(4)).next_back();
    let (first, last) = chosen.map_or((0, 0), |range| (range.first_offset, range.last_offset));
    match dice.below(12) {
        0 => (last + 1, first),
        1 => (first, last + 1),
        2 => (first, first),
        3 => (last, last),
        _ => (first, last),
    }
}

fn with_types(dice: &mut Dice, first: i64, last: i64) -> String {
    let count = if dice.once_in(3) { last - first + dice.pick(&[1, 1, 1, 1, 2]) } else { 1 };
    let names = ["accept", "accept", "accept", "release", "release", "reject", "renew"];
    let types: Vec<_> = (0..count).map(|_| dice.pick(&names)).collect();
    format!("{first}..{last}:{}", types.join("+"))
}

fn heartbeat(dice: &mut Dice, epoch: i32) -> String {
    let epoch = dice.pick(&[epoch, epoch, epoch, epoch, epoch + 1, epoch - 1, 0, -2]);
    let topics = dice.pick(&["", "", "topics=jobs", "topics=jobs", "topics=jobs,missing", "topics=missing", "topics="]);
    format!("heartbeat epoch={epoch} {topics} {}", dice.pick(&["", "", "", "", "rack=east", "rack=", "group="]))
}

/// Changes only a group without members, which nobody fetches for.
fn administer(dice: &mut Dice) -> String {
    let topic = dice.pick(&["jobs", "jobs", "jobs", "missing"]);
    let target = format!("group=idle topic={topic}");
    match dice.below(10) {
        0 => "describe".to_owned(),
        1 => format!("list {}", dice.pick(&["", "types=share", "types=consumer", "states=Empty", "states=stable"])),
        // After a reset that fails for every partition, Kafka has a group that only some requests see.
        2..5 => format!("reset group=idle offset={}", dice.below(100)),
        5 => format!("delete-offsets {target}"),
        6 => "delete-group group=idle".to_owned(),
        _ => format!("offsets {target} {} version={}", dice.pick(&["", "all"]), dice.below(2)),
    }
}
