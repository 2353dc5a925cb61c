//! A statement's part of the memory that all callers of a server share.

use highwater_fair_pool::Share;
use highwater_sql_syntax::{Result, fail};

/// Memory is reserved in steps, so that few rows take the pool's lock.
const STEP_BYTES: usize = 64 << 10;

/// Memory that is returned when this is dropped. Without a share it has no limit.
#[derive(Default)]
pub struct Reservation(pub Option<Share>);

impl Reservation {
    /// Grows or shrinks to hold this many bytes. The first step is free, so a user at its limit can still do little
    /// things.
    ///
    /// # Errors
    /// The user's share is used up.
    pub fn resize(&mut self, bytes: usize) -> Result<()> {
        let Some(share) = &mut self.0 else { return Ok(()) };
        let wanted = bytes - bytes % STEP_BYTES;

        if wanted < share.amount() {
            share.shrink_to(wanted);
        } else if wanted > share.amount() && !share.try_grow(wanted - share.amount()) {
            fail!("this user's statements have used up its share of highwater.user.memory.bytes: end some of them");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use highwater_fair_pool::{FairPool, Holder};

    use super::*;

    #[test]
    fn the_statements_of_a_user_have_one_limit() {
        let pool = FairPool::new(4 * STEP_BYTES);
        let mut first = Reservation(pool.try_take(&Holder::anonymous(), 0));
        let mut second = Reservation(pool.try_take(&Holder::anonymous(), 0));

        first.resize(4 * STEP_BYTES).unwrap();
        assert!(second.resize(STEP_BYTES - 1).is_ok());
        assert!(second.resize(STEP_BYTES).is_err());

        first.resize(0).unwrap();
        assert!(second.resize(4 * STEP_BYTES).is_ok());
    }
}
