//! A subscriber with an [`AutoCommit`]. Connection 1 goes to the coordinator.

use highwater_wire::LeaveGroupResponse;

use super::membership::{committed, heartbeat};
use super::*;

impl Script {
    fn change_auto_commit(&mut self, change: impl FnOnce(&mut AutoCommit)) -> Vec<String> {
        change(self.auto_commit.as_mut().unwrap());
        self.step(Input::Timeout)
    }

    fn store(&mut self, index: i32, next: i64) -> Vec<String> {
        self.change_auto_commit(|auto_commit| auto_commit.store(partition(index), Offset(next)))
    }

    fn answer_next_heartbeat(&mut self, code: Option<ErrorCode>) -> Vec<String> {
        assert_eq!(self.advance(3_000), ["send 1 Heartbeat v4"]);
        self.answer(1, heartbeat(code))
    }

    /// A member whose periodic commit of offset 9 is in flight.
    fn committing() -> Self {
        let mut script = Self::with_eager_member();
        assert_eq!(script.store(0, 9), [""; 0]);
        assert_eq!(script.answer_next_heartbeat(None), [""; 0]);
        assert_eq!(script.advance(2_000), ["send 1 OffsetCommit v9 0@9"]);
        script
    }
}

#[test]
fn a_stored_offset_is_committed_once_within_five_seconds() {
    let mut script = Script::committing();
    assert_eq!(script.answer(1, committed(None)), ["committed 1"]);
    assert_eq!(script.change_auto_commit(AutoCommit::leave), ["send 1 LeaveGroup v5"]);
    assert_eq!(script.answer(1, LeaveGroupResponse::default()), ["close 1", "left ok"]);
}

#[test]
fn an_offset_that_is_stored_during_a_commit_is_committed_before_leaving() {
    let mut script = Script::committing();
    script.store(0, 12);
    assert_eq!(script.change_auto_commit(AutoCommit::leave), [""; 0]);
    assert_eq!(script.answer(1, committed(None)), ["committed 1", "send 1 OffsetCommit v9 0@12"]);
    assert_eq!(script.answer(1, committed(None)), ["committed 2", "send 1 LeaveGroup v5"]);
}

#[test]
fn an_offset_of_another_members_partition_is_not_committed() {
    let mut script = Script::with_eager_member();
    script.store(1, 9);
    assert_eq!(script.change_auto_commit(AutoCommit::leave), ["send 1 LeaveGroup v5"]);
}

#[test]
fn a_rebalance_waits_for_the_application_and_for_a_last_commit_with_its_retries() {
    let mut script = Script::with_eager_member();
    assert_eq!(script.answer_next_heartbeat(Some(ErrorCode::RebalanceInProgress)), ["revoking t-0"]);
    assert_eq!(script.store(0, 8), [""; 0], "the application was still busy");
    assert_eq!(script.change_auto_commit(AutoCommit::release), ["send 1 OffsetCommit v9 0@8"]);

    assert_eq!(script.answer(1, committed(Some(ErrorCode::CoordinatorLoadInProgress))), [""; 0]);
    assert_eq!(script.advance(150), ["send 1 OffsetCommit v9 0@8"]);
    assert_eq!(script.answer(1, committed(None)), ["committed 1", "send 1 JoinGroup v9"]);
}

#[test]
fn an_expelled_member_joins_again_without_a_commit() {
    let mut script = Script::with_eager_member();
    script.store(0, 9);
    assert_eq!(script.answer_next_heartbeat(Some(ErrorCode::UnknownMemberId)), ["send 1 JoinGroup v9", "lost"]);
    script.store(0, 10);
    assert_eq!(script.auto_commit.unwrap().poll_timeout(), None);
}

#[test]
fn leaving_after_an_expulsion_reports_the_lost_commit() {
    let mut auto_commit = Script::committing().auto_commit.unwrap();
    auto_commit.handle_event(Event::Lost { reason: "expelled".to_owned() });
    auto_commit.leave();
    assert!(matches!(auto_commit.handle_event(Event::Left(Ok(()))), Event::Left(Err(MemberError::NotCommitted))));
}

#[test]
fn leaving_after_a_rebalance_reports_the_lost_commit() {
    let mut script = Script::with_eager_member();
    script.store(0, 9);
    assert_eq!(script.change_auto_commit(AutoCommit::leave), ["send 1 OffsetCommit v9 0@9"]);
    script.answer(1, committed(Some(ErrorCode::IllegalGeneration)));
    let lines = script.answer(1, LeaveGroupResponse::default());
    assert!(lines.last().unwrap().contains("other members will read those records again"), "{lines:?}");
}

#[test]
fn a_denied_commit_ends_the_membership_with_its_error() {
    let mut script = Script::committing();
    let lines = script.answer(1, committed(Some(ErrorCode::GroupAuthorizationFailed)));
    assert_eq!(lines, ["not committed 1", "send 1 LeaveGroup v5"]);
    assert_eq!(script.answer(1, LeaveGroupResponse::default()), ["close 1", "left GROUP_AUTHORIZATION_FAILED"]);
}

#[test]
fn a_leave_group_without_a_response_is_no_failure() {
    let mut script = Script::with_eager_member();
    script.change_auto_commit(AutoCommit::leave);
    assert_eq!(script.advance(5_000), ["close 1", "left ok"]);
}
