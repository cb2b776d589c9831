//! Invariant: a conversation's queue position never moves back, and its age never decreases.

use super::Rule;
use super::frame::{At, Found, Invariant, Whole, broken};
use super::known::Known;
use crate::cell::conversation::Conversation;
use crate::ids::CellTime;

#[derive(Default)]
pub(super) struct PlacesStay;

impl Invariant for PlacesStay {
    fn step(&self, before: &Whole<'_>, after: &Whole<'_>) -> Found {
        before.state.conversations().try_for_each(|old| {
            let new = after.state.conversation(old.id);
            let waits = |new: &&std::sync::Arc<Conversation>| {
                old.is_waiting() && new.is_waiting() && old.queue == new.queue
            };
            new.filter(waits)
                .map_or(Ok(()), |new| check_place(old.rank(), new))
        })
    }

    fn touched(&mut self, known: &Known, _: &At<'_>, is: &Conversation) -> Found {
        let Some(was) = known.seen(is.id.index) else {
            return Ok(());
        };
        if was.waiting && is.is_waiting() && is.queue == was.queue {
            check_place(was.rank, is)?;
        }
        match was.waiting || was.owner.is_some() {
            true => check_age(was.aged_from, is),
            false => Ok(()),
        }
    }
}

fn check_place(was: i64, is: &Conversation) -> Found {
    if is.rank() <= was {
        return Ok(());
    }
    let what = format!("conversation {} lost its position in queue {}", is.id, is.queue);
    broken(Rule::PlacesStay, is.id, what)
}

/// Checks that the age of a conversation that was waiting or owned has not decreased.
fn check_age(was: CellTime, is: &Conversation) -> Found {
    if is.aged_from <= was {
        return Ok(());
    }
    let (id, since) = (is.id, is.aged_from.0);
    let what = format!("the wait start of conversation {id} moved to {since} from {}", was.0);
    broken(Rule::PlacesStay, id, what)
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;

    #[test]
    fn detects_position_that_moves_back() {
        let (floor, _, bob) = busy();
        let mut made = Made::of(&floor);
        made.touch(bob);
        assert_eq!(made.judged(), Ok(()));
        made.after(bob).aged_from.0 += 1;
        assert_eq!(made.breaks(), Rule::PlacesStay);
        let found = step(&PlacesStay, &made.before, &made.after);
        assert_eq!(rule_of(found), Some(Rule::PlacesStay));
    }

    #[test]
    fn detects_age_reset_of_owned_conversation() {
        let (floor, ann, _) = busy();
        let mut made = Made::of(&floor);
        made.touch(ann);
        made.after(ann).aged_from.0 += 1;
        assert_eq!(made.breaks(), Rule::PlacesStay);
    }

    #[test]
    fn allows_position_that_moves_forward() {
        let (floor, _, bob) = busy();
        let mut made = Made::of(&floor);
        made.touch(bob);
        made.after(bob).boost_ms += 10;
        assert_eq!(made.judged_by(PlacesStay), Ok(()));
        assert_eq!(step(&PlacesStay, &made.before, &made.after), Ok(()));
    }
}
