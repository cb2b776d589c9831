//! Repeats a read-modify-write when another request has changed the same records.

use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::{ErrorReason, Refusal};

/// How often a write is attempted before it fails with `CONFLICT`. An attempt fails only because
/// another write succeeded, so this many concurrent writes of one record all succeed.
pub const WRITE_ATTEMPTS_MAX: usize = 16;

/// Returns `CONFLICT` with a retry hint, for a write whose preconditions other requests broke.
pub fn contended() -> Refusal {
    let message = "other requests kept changing the same records; retry after a short delay";
    refusal(ErrorReason::Conflict, message).retry(ports::requests::limits::RETRY_BUSY_MS)
}

/// Runs a block until it returns from the enclosing function, at most [`WRITE_ATTEMPTS_MAX`] times.
/// After the last attempt, the macro evaluates to the error [`contended`].
///
/// The block reads its records, commits, and uses `return` once the commit has succeeded. Reaching
/// its end or `continue` starts the next attempt.
///
/// This is a macro so that the block can await and borrow mutably. The future of an async closure
/// cannot be required to be `Send`.
#[macro_export]
macro_rules! retry_on_conflict {
    ($attempt:block) => {{
        for _ in 0..$crate::WRITE_ATTEMPTS_MAX {
            $attempt
        }
        Err($crate::contended())
    }};
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of attempts that a write takes if the first `conflicts` fail.
    fn write(conflicts: usize) -> Result<usize, Refusal> {
        let mut attempts = 0;
        retry_on_conflict!({
            attempts += 1;
            if attempts > conflicts {
                return Ok(attempts);
            }
        })
    }

    #[test]
    fn write_is_repeated_until_it_succeeds_or_has_no_attempt_left() {
        assert_eq!(write(0), Ok(1));
        assert_eq!(write(WRITE_ATTEMPTS_MAX - 1), Ok(WRITE_ATTEMPTS_MAX));
        assert_eq!(write(WRITE_ATTEMPTS_MAX), Err(contended()));
    }
}
