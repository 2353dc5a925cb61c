//! Two clusters on one bucket.

use super::*;

const DRILL: Pairs = &[("remote.storage.drill", "true")];

impl Tiered {
    /// A broker with 20 records that are only in the bucket.
    pub(super) fn filled(broker: Pairs) -> Self {
        let mut filled = Self::with_points(broker, TIERED);
        filled.produce(0..20);
        filled.wait_s(8);
        filled
    }

    /// Lets both brokers run on this one's bucket.
    fn wait_beside(&mut self, other: &mut Self, seconds: u32) {
        for _ in 0..seconds {
            other.objects = self.objects.clone();
            other.wait_s(1);
            self.objects = other.objects.clone();
            self.wait_s(1);
        }
        other.objects = self.objects.clone();
    }

    fn production(&mut self) -> u64 {
        let production = self.point().unwrap().generation;
        assert_eq!(self.status().production.cast_unsigned(), production, "brokers and commands agree");
        production
    }
}

/// A cold copy that was started for a test deleted the records and the restore points of production.
#[test]
fn a_stale_copy_becomes_a_drill_and_changes_nothing_of_the_original() {
    for has_lease in [true, false] {
        let mut live = Tiered::filled(&[]);
        let mut copy = live.copied(&[]);
        live.produce(20..30);
        live.wait_s(8);

        live.objects.retain(|name, _| has_lease || names::parse_lease(name).is_none());
        copy.objects = live.objects.clone();
        copy.delete_records_below(20);
        copy.wait_s(15);
        assert!(live.objects.iter().all(|(name, bytes)| copy.objects.get(name) == Some(bytes)));
        assert!(copy.problems().contains("this cluster is a stale copy"));
    }
}

#[test]
fn the_copy_of_a_running_cluster_lets_the_original_renew_first() {
    let mut live = Tiered::filled(&[]);
    let generation = live.generation();
    let mut copy = live.copied(&[]);
    live.wait_beside(&mut copy, 6);
    assert_eq!([live.generation(), live.production(), copy.production()], [generation; 3]);
}

#[test]
fn a_declared_copy_changes_nothing_of_a_stopped_original() {
    let stopped = Tiered::filled(&[]);
    let mut copy = stopped.copied(DRILL);
    copy.delete_records_below(20);
    copy.wait_s(15);
    assert!(stopped.objects.iter().all(|(name, bytes)| copy.objects.get(name) == Some(bytes)));
    assert!(copy.warnings().contains("this cluster is a drill"));
}

/// A copy for staging was started before the original, and what it deleted left the bucket.
#[test]
fn an_undeclared_copy_changes_nothing_of_a_stopped_original() {
    let mut first = Tiered::filled(&[]).moved(1);
    first.wait_s(5);
    let mut stopped = first.moved(1);
    stopped.wait_s(5);
    assert_eq!(stopped.generation(), first.generation(), "a restart is no copy");

    let mut copy = stopped.moved(2);
    copy.delete_records_below(20);
    copy.wait_s(15);
    assert!(stopped.objects.iter().all(|(name, bytes)| copy.objects.get(name) == Some(bytes)));
    assert!(copy.warnings().contains("this cluster was copied, moved or recovered"));

    // A copy of the replaced cluster does not outrank its successor.
    stopped.objects = copy.objects.clone();
    let mut second = stopped.moved(3);
    second.wait_s(8);
    assert_eq!(second.status().production.cast_unsigned(), copy.generation());

    copy.prune(stopped.generation()).unwrap();
    copy.wait_s(5);
    assert_eq!(copy.warnings(), "");
}

#[test]
fn a_drill_keeps_its_role_across_a_restart_before_and_after_its_promotion() {
    let mut drill = Tiered::filled(&[]).restored(DRILL);
    drill.wait_s(5);
    let mut drill = drill.copied(DRILL);
    drill.world.advance(Duration::from_millis(250));
    assert!(drill.warnings().contains("this cluster is a drill"));

    let generation = drill.generation();
    Generations::promote(&mut drill, generation).unwrap();
    drill.wait_s(5);
    let mut promoted = drill.copied(DRILL);
    promoted.wait_s(5);
    assert_eq!([promoted.generation(), promoted.production()], [generation; 2]);
    assert!(promoted.warnings().contains("remove remote.storage.drill"));
}

#[test]
fn a_running_drill_keeps_what_production_has_deleted() {
    let mut live = Tiered::filled(&[]);
    let mut drill = live.restored(&[]);
    live.delete_records_below(20);
    live.wait_beside(&mut drill, 15);
    assert!(live.warnings().contains("holds this cluster's records and restore point"));
    assert!(drill.warnings().contains("this cluster is a drill"));
    assert_eq!(drill.consume(0), Ok((0..20).collect()));

    live.wait_s(15);
    assert_eq!((live.names(&names::logs_prefix(live.generation())), live.warnings()), (Vec::new(), String::new()));
}

#[test]
fn neither_production_nor_a_running_drill_is_pruned() {
    let mut live = Tiered::filled(&[]);
    let mut drill = live.restored(&[]);
    live.wait_beside(&mut drill, 5);
    assert_fails(drill.prune(live.generation()), "it is production");
    assert_fails(drill.prune(drill.generation()), "its cluster is running");

    live.prune(drill.generation()).unwrap();
    assert_eq!(live.production(), live.generation());
}

#[test]
fn the_newest_generation_is_not_pruned_while_it_is_production_and_stopped() {
    let mut old = Tiered::filled(&[]);
    let mut new = old.restored(&[]);
    new.wait_s(8);
    old.objects = new.objects.clone();
    assert_fails(old.prune(new.generation()), "it is production");
}

#[test]
fn a_cluster_that_has_just_started_with_an_expired_lease_counts_as_running() {
    let mut restarted = Tiered::filled(&[]).copied(&[]);
    restarted.world.now.wall.0 += 3_600_000;
    let generation = restarted.generation();
    assert!(Generations::read(&mut restarted).unwrap().is_running(&mut restarted, generation).unwrap());
}

#[test]
fn a_promoted_drill_keeps_its_records_when_the_old_production_returns() {
    let mut old = Tiered::filled(&[]);
    let mut new = old.restored(&[]);
    old.wait_beside(&mut new, 5);
    new.world.now.wall.0 += 60_000;
    new.wait_s(10);
    assert_fails(new.point(), "choose one with --generation");

    let generation = new.generation();
    Generations::promote(&mut new, generation).unwrap();
    new.wait_s(2);
    assert_eq!((new.production(), new.warnings()), (generation, String::new()));

    old.objects = new.objects.clone();
    old.delete_records_below(20);
    old.wait_s(20);
    assert!(old.problems().contains("or was replaced"));
    new.objects = old.objects;
    assert_eq!(new.consume(0), Ok((0..20).collect()));
}

#[test]
fn a_lost_claim_is_stored_again_but_not_in_another_bucket() {
    let live = Tiered::filled(&[]);
    let mut restarted = live.copied(&[]);
    restarted.objects.clear();
    restarted.wait_s(5);
    assert!(restarted.problems().contains("it lacks this cluster's claim") && restarted.objects.is_empty());

    restarted.objects = live.objects.clone();
    restarted.objects.retain(|name, _| !name.starts_with(names::CLAIMS));
    restarted.wait_s(15);
    assert_eq!((restarted.production(), restarted.problems()), (live.generation(), String::new()));
}

#[test]
fn a_replaced_generation_is_not_restored_by_default() {
    let mut old = Tiered::filled(&[]);
    // One that is never started replaces nothing.
    old.restore_to_disk().unwrap();
    let mut new = old.restored(&[]);
    new.world.now.wall.0 += 1;
    new.produce(20..25);
    new.wait_s(8);

    let intact = new.objects.clone();
    for lost in [names::lease(new.generation()), names::points_prefix(new.generation())] {
        new.objects = intact.clone();
        new.objects.retain(|name, _| !name.starts_with(&lost));
        assert_fails(new.point(), "choose one with --generation");
    }
}

#[test]
fn the_corrupt_lease_of_a_drill_delays_no_point_or_restore() {
    let mut live = Tiered::filled(&[]);
    let drill = live.restored(&[]).generation();
    live.objects.insert(names::lease(drill), Bytes::new());
    live.produce(20..25);
    live.wait_s(8);
    assert!(live.warnings().contains("its lease is corrupt"));
    assert_eq!(live.restored(&[]).consume(0), Ok((0..25).collect()));
}
