//! Invariant: an offer goes only to someone who may see the ticket.
//!
//! The check follows one cell's log. A ticket that becomes private tells its conversation in a later
//! entry, so an offer in between is allowed. No such time exists for a conversation whose ticket is
//! private as soon as it has the first message, because rules run before the first offer.

use std::collections::BTreeMap;

use tickets::v1::Ticket;

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "an offer goes only to someone who may see the ticket";
/// The name of the private queue.
pub const PRIVATE_QUEUE: &str = "private";

/// Returns true for the members of the private queue: the first clerk, and each site's first agent.
pub fn is_member(agent: &str) -> bool {
    agent.ends_with("-0")
}

/// What the log has shown of the ticket of a conversation that was opened as asynchronous work.
#[derive(Debug)]
enum Privacy {
    /// No ticket has the conversation yet. `outsider` is a non-member who has been given it.
    Unknown { outsider: Option<String> },
    /// The ticket has been private for as long as it has had the conversation.
    Private,
}

/// Tracks who is given the conversations of one cell.
#[derive(Debug, Default)]
pub struct PrivateOffers {
    /// A conversation is removed when it turns out to be public, or becomes so.
    conversations: BTreeMap<String, Privacy>,
    /// The number of offers, accepts and picks of private conversations.
    pub checked: usize,
}

fn exposed(conversation: &str, agent: &str) -> CheckResult {
    Err((RULE, format!("the private conversation {conversation} went to the non-member {agent}")))
}

impl PrivateOffers {
    /// Records that a conversation was opened as asynchronous work.
    pub fn record_opened(&mut self, conversation: String) {
        self.conversations.insert(conversation, Privacy::Unknown { outsider: None });
    }

    /// Records that a person has transferred a conversation to a queue.
    pub fn record_transfer(&mut self, conversation: &str, queue: &str) {
        if queue != PRIVATE_QUEUE {
            self.conversations.remove(conversation);
        }
    }

    /// Checks a ticket that was written.
    ///
    /// # Errors
    /// Fails if it is private, and its conversation went to a non-member before the rules had run.
    pub fn check_ticket(&mut self, ticket: &Ticket) -> CheckResult {
        let id = &ticket.conversation_id;
        match self.conversations.remove(id).filter(|_| ticket.queue == PRIVATE_QUEUE) {
            Some(Privacy::Unknown { outsider: Some(agent) }) => exposed(id, &agent),
            Some(_) => {
                self.conversations.insert(id.clone(), Privacy::Private);
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Checks that a conversation in `queue` may be offered or given to an agent.
    ///
    /// # Errors
    /// Fails if the queue or the ticket is private, and the agent is no member.
    pub fn check_offer(&mut self, conversation: &str, queue: &str, agent: &str) -> CheckResult {
        let privacy = self.conversations.get_mut(conversation);
        let is_private = queue == PRIVATE_QUEUE || matches!(privacy, Some(Privacy::Private));
        self.checked += usize::from(is_private);
        if is_member(agent) {
            return Ok(());
        }
        if is_private {
            return exposed(conversation, agent);
        }
        if let Some(Privacy::Unknown { outsider }) = privacy {
            *outsider = Some(agent.to_owned());
        }
        Ok(())
    }
}

/// Checks a ticket that an agent has read.
///
/// # Errors
/// Fails if it is private, and the agent is no member.
pub fn check_read(agent: &str, ticket: &Ticket) -> CheckResult {
    if ticket.queue == PRIVATE_QUEUE && !is_member(agent) {
        return Err((RULE, format!("{agent} has read the private ticket {}", ticket.ticket_id)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "c1-5";

    fn ticket(queue: &str) -> Ticket {
        Ticket { conversation_id: ID.to_owned(), queue: queue.to_owned(), ..Ticket::default() }
    }

    /// Opens a conversation whose ticket then passes through these queues.
    fn after(queues: &[&str]) -> PrivateOffers {
        let mut offers = PrivateOffers::default();
        offers.record_opened(ID.to_owned());
        for queue in queues {
            offers.check_ticket(&ticket(queue)).unwrap();
        }
        offers
    }

    #[test]
    fn private_ticket_is_only_for_members() {
        let mut offers = after(&[PRIVATE_QUEUE]);
        assert_eq!(offers.check_offer(ID, PRIVATE_QUEUE, "fra-0"), Ok(()));
        assert_eq!(offers.checked, 1);
        assert!(offers.check_offer(ID, "desk", "fra-1").is_err());
        assert_eq!(check_read("clerk-0", &ticket(PRIVATE_QUEUE)), Ok(()));
        assert!(check_read("clerk-1", &ticket(PRIVATE_QUEUE)).is_err());
    }

    #[test]
    fn detects_offer_before_the_rules() {
        let mut offers = after(&[]);
        assert_eq!(offers.check_offer(ID, "desk", "fra-1"), Ok(()));
        assert!(offers.check_ticket(&ticket(PRIVATE_QUEUE)).is_err());
    }

    #[test]
    fn later_move_applies_once_the_conversation_has_followed() {
        let mut offers = after(&["desk", PRIVATE_QUEUE]);
        assert_eq!(offers.check_offer(ID, "desk", "fra-1"), Ok(()));
        assert!(offers.check_offer(ID, PRIVATE_QUEUE, "fra-1").is_err());
    }

    #[test]
    fn person_can_make_a_ticket_public() {
        assert_eq!(after(&[PRIVATE_QUEUE, "desk"]).check_offer(ID, "desk", "fra-1"), Ok(()));
        let mut offers = after(&[PRIVATE_QUEUE]);
        offers.record_transfer(ID, "desk");
        assert_eq!(offers.check_offer(ID, "desk", "fra-1"), Ok(()));
    }
}
