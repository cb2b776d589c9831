//! Simulates what customers and agents do during a conversation, from the first offer to wrap-up.
//!
//! They follow the conversation's script, and use default behavior where it ends. The state
//! machines determine the consequences. Arrivals and scripts come from `workload`, and agent
//! schedules are handled in `staffing`.

use domain::cell::command::{
    Accept, Actor, AgentTarget, Close, Command, CustomerPresence, Decline, OfferRef, OwnerAct,
    Requeue, Send, Target, Transfer,
};
use domain::cell::conversation::Phase;
use domain::cell::event::OfferMade;
use domain::cell::reply::Done;
use domain::ids::{AgentId, Body, CellId, ConversationId, OwnerEpoch, Session};

use super::duties::supervisor;
use super::{Event, Floor, cells};
use crate::figures::Outcome;
use crate::people::{Answer, Course, Deed, Says};

/// An offer and the response that the agent will give.
pub(super) struct Asked {
    customer: usize,
    offer: OfferRef,
    owner_epoch: OwnerEpoch,
    since_ms: u64,
    says: Says,
}

/// The state of a simulated customer.
#[derive(Clone, Copy)]
pub(super) enum Stands {
    Away,
    Waits(ConversationId),
    Served(Served),
}

/// A conversation that is assigned to an agent.
#[derive(Clone, Copy)]
pub(super) struct Served {
    conversation: ConversationId,
    owner_epoch: OwnerEpoch,
    session: Session,
    /// The index of the agent.
    agent: usize,
    /// When the agent became busy with the conversation, counted from the offer. `None` while it is
    /// on hold.
    busy_from_ms: Option<u64>,
}

/// A conversation's position in its script.
#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    /// The number of offers made so far.
    asked: usize,
    /// The number of completed segments. An even number means that the conversation is waiting.
    stretch: usize,
}

/// A scheduled action on a customer's conversation. It is skipped if its segment has already ended.
pub(super) struct Doing {
    customer: usize,
    stretch: usize,
    deed: Deed,
}

impl<'p> Floor<'p> {
    fn course(&self, at: usize) -> Option<&'p Course> {
        let people = self.people;
        people.courses.get(at)
    }

    /// Starts the next segment of a conversation and schedules its actions.
    pub(super) fn begin_stretch(&mut self, at: usize) {
        let stretch = self.progress[at].stretch;
        let course = self.course(at);
        let customer = self.people.customers[at];
        match course.and_then(|course| course.stretches.get(stretch)) {
            Some(acts) => {
                for act in acts {
                    self.note(at, act.after_ms, act.deed.clone());
                }
            }
            // The first wait ends when the customer's patience runs out, which was scheduled on
            // arrival.
            None if stretch == 0 => {}
            None if stretch.is_multiple_of(2) => {
                self.note(at, customer.patience_ms, Deed::Leaves);
            }
            None => {
                if course.is_some() {
                    self.note(at, 0, Deed::Replies);
                }
                self.note(at, customer.handle_ms, Deed::Ends);
            }
        }
    }

    fn note(&mut self, customer: usize, after_ms: u64, deed: Deed) {
        let doing = Doing {
            customer,
            stretch: self.progress[customer].stretch,
            deed,
        };
        let at_ms = self.now_ms + after_ms;
        self.agenda.note(at_ms, Event::Does(Box::new(doing)));
    }

    /// Handles a customer running out of patience during the first wait.
    pub(super) fn leaves(&mut self, at: usize) {
        let Stands::Waits(conversation) = self.stands[at] else {
            return;
        };
        if self.progress[at].stretch > 0 {
            return;
        }
        if self.course(at).is_some_and(|course| course.leaves_silently) {
            let gone = CustomerPresence {
                conversation,
                attached: false,
                our_fault: false,
            };
            let cell = cells::place(conversation.cell);
            let _ = self.log(cell, Command::CustomerPresence(gone));
            return;
        }
        self.over(at, None);
        self.goes(at);
    }

    /// Has the customer close the conversation, whether it is waiting or assigned.
    fn goes(&mut self, at: usize) {
        match self.stands[at] {
            Stands::Away => {}
            Stands::Waits(conversation) => {
                self.stands[at] = Stands::Away;
                self.close(at, conversation, Actor::Customer);
            }
            Stands::Served(served) => self.end_work(at, served.conversation, Actor::Customer),
        }
    }

    fn close(&mut self, at: usize, conversation: ConversationId, by: Actor) {
        let close = Close {
            conversation,
            request_id: self.request(),
            by,
            reason: String::new(),
            wrap_up: self.people.customers[at].wrap_up_ms > 0,
        };
        let _ = self.log(cells::place(conversation.cell), Command::Close(close));
    }

    /// Records the end of the first wait: answered by `agent`, or abandoned if `None`.
    fn over(&mut self, at: usize, agent: Option<usize>) {
        let customer = self.people.customers[at];
        let waited_ms = self.now_ms - customer.at_ms;
        let waited_ms = match agent {
            Some(_) => waited_ms,
            // A customer who left silently did so before the abandon timeout fired.
            None => waited_ms.min(customer.patience_ms),
        };
        self.played.outcomes[at] = Outcome { waited_ms, agent };
        if let Some(told_ms) = self.told_ms[at] {
            let kept = self.quotes.count(told_ms, waited_ms, agent.is_some());
            let contact = &self.people.contacts[customer.contact];
            if let (Some(kept), Some(queue)) = (kept, &contact.queue) {
                self.lines[contact.cell].learn(queue, kept);
            }
        }
    }

    /// Schedules an agent's response to a new offer.
    pub(super) fn offered(&mut self, made: &OfferMade) {
        let cell = cells::place(made.conversation.cell);
        let state = self.cells[cell].cell.state();
        let found = state.conversation(made.conversation);
        let (Ok(customer), Some(Phase::Offered(offered))) = (
            made.customer.as_str().parse::<usize>(),
            found.map(|found| &found.phase),
        ) else {
            return;
        };
        let Some(offer) = offered.to_agent(&made.agent) else {
            return;
        };
        let offer = OfferRef {
            offer: made.offer,
            agent: made.agent.clone(),
            session: offer.session,
        };
        if let Some(watching) = &mut self.watching {
            watching.offered(&self.cells, made);
        }
        let Answer { after_ms, says } = self.next_answer(customer);
        let asked = Asked {
            customer,
            offer,
            owner_epoch: made.owner_epoch,
            since_ms: self.now_ms,
            says,
        };
        let at_ms = self.now_ms + after_ms;
        self.agenda.note(at_ms, Event::Answers(Box::new(asked)));
    }

    /// Returns the response to the next offer of this customer's conversation.
    fn next_answer(&mut self, customer: usize) -> Answer {
        let nth = self.progress[customer].asked;
        self.progress[customer].asked += 1;
        let course = self.course(customer);
        let known = course.and_then(|course| course.answers.get(nth)).copied();
        known.unwrap_or(Answer {
            after_ms: self.people.customers[customer].accept_ms,
            says: Says::Accepts,
        })
    }

    pub(super) fn answers(&mut self, asked: Asked) {
        let Stands::Waits(conversation) = self.stands[asked.customer] else {
            return;
        };
        match asked.says {
            Says::Accepts => self.accepts(conversation, asked),
            Says::Declines => {
                let decline = Decline {
                    request_id: self.request(),
                    offer: asked.offer,
                    reason: String::new(),
                };
                let cell = cells::place(conversation.cell);
                let _ = self.log(cell, Command::Decline(decline));
            }
            Says::Nothing => {}
        }
    }

    fn accepts(&mut self, conversation: ConversationId, asked: Asked) {
        let (at, session) = (asked.customer, asked.offer.session);
        let agent = self.names[&asked.offer.agent];
        let accept = Accept {
            request_id: self.request(),
            offer: asked.offer,
            owner_epoch: asked.owner_epoch,
        };
        let cell = cells::place(conversation.cell);
        if let Ok(Done::Owned(owned)) = self.log(cell, Command::Accept(accept)) {
            self.stands[at] = Stands::Served(Served {
                conversation,
                owner_epoch: owned.owner_epoch,
                session,
                agent,
                busy_from_ms: Some(asked.since_ms),
            });
            if self.progress[at].stretch == 0 {
                self.over(at, Some(agent));
            }
            self.progress[at].stretch += 1;
            self.begin_stretch(at);
        }
    }

    /// Returns the customer's conversation and its assigned agent, if it has one.
    fn owner(&self, at: usize) -> Option<(ConversationId, Actor)> {
        let Stands::Served(served) = self.stands[at] else {
            return None;
        };
        let by = Actor::Agent {
            agent: self.people.agents[served.agent].name.clone(),
            session: served.session,
            owner_epoch: served.owner_epoch,
        };
        Some((served.conversation, by))
    }

    pub(super) fn does(&mut self, doing: Doing) {
        let at = doing.customer;
        if self.progress[at].stretch != doing.stretch {
            return;
        }
        match doing.deed {
            Deed::Replies => {
                if let Some((conversation, by)) = self.owner(at) {
                    self.write(conversation, by);
                }
            }
            Deed::Writes => {
                if let Some(conversation) = self.conversation(at) {
                    self.write(conversation, Actor::Customer);
                }
            }
            Deed::Holds => self.holds(at),
            Deed::ToQueue(queue) => self.pass_on(at, Some(Target::Queue(queue))),
            Deed::ToAgent { agent, waits } => {
                let to = AgentTarget {
                    cell: self.cell_elsewhere(at, &agent),
                    ..AgentTarget::new(agent, waits)
                };
                self.pass_on(at, Some(Target::Agent(to)));
            }
            Deed::BackToLine => self.pass_on(at, None),
            Deed::Ends => {
                if let Some((conversation, by)) = self.owner(at) {
                    self.end_work(at, conversation, by);
                }
            }
            Deed::Leaves => self.goes(at),
        }
    }

    fn conversation(&self, at: usize) -> Option<ConversationId> {
        match self.stands[at] {
            Stands::Away => None,
            Stands::Waits(conversation) => Some(conversation),
            Stands::Served(served) => Some(served.conversation),
        }
    }

    fn write(&mut self, conversation: ConversationId, author: Actor) {
        let send = Send {
            conversation,
            request_id: self.request(),
            author,
            body: Body::clear("."),
            sent_ms: 0,
            instance: None,
        };
        let _ = self.log(cells::place(conversation.cell), Command::Send(send));
    }

    fn holds(&mut self, at: usize) {
        if let Some((conversation, by)) = self.owner(at) {
            let hold = OwnerAct {
                conversation,
                request_id: self.request(),
                by,
            };
            let _ = self.log(cells::place(conversation.cell), Command::Hold(hold));
        }
    }

    /// Returns the agent's home cell if it differs from the cell of the customer's conversation.
    fn cell_elsewhere(&self, at: usize, agent: &AgentId) -> Option<CellId> {
        let place = *self.names.get(agent)?;
        let home = cells::id(self.people.agents[place].cell);
        let here = self.conversation(at)?.cell;
        (home != here).then_some(home)
    }

    /// Transfers a conversation, or requeues it if `target` is `None`. If that is refused, the
    /// current agent closes it after the normal handle time.
    fn pass_on(&mut self, at: usize, target: Option<Target>) {
        let Some(conversation) = self.conversation(at) else {
            return;
        };
        let (request_id, staff) = (self.request(), supervisor());
        let command = match target {
            Some(target) => Command::Transfer(Transfer {
                conversation,
                request_id,
                by: Actor::Staff { staff },
                target,
                note: None,
            }),
            None => Command::Requeue(Requeue {
                conversation,
                request_id,
                staff,
                reason: String::new(),
            }),
        };
        let passed = self.log(cells::place(conversation.cell), command);
        if passed.is_err() && matches!(self.stands[at], Stands::Served(_)) {
            let handle_ms = self.people.customers[at].handle_ms;
            self.note(at, handle_ms, Deed::Ends);
        }
    }

    /// Closes an assigned conversation and schedules the end of wrap-up.
    fn end_work(&mut self, at: usize, conversation: ConversationId, by: Actor) {
        self.close(at, conversation, by);
        let free_ms = self.now_ms + self.people.customers[at].wrap_up_ms;
        self.agenda.note(free_ms, Event::WrappedUp(at));
    }

    pub(super) fn wrapped_up(&mut self, at: usize) {
        let Some((conversation, by)) = self.owner(at) else {
            return;
        };
        self.rests(at);
        self.stands[at] = Stands::Away;
        let finish = OwnerAct {
            conversation,
            request_id: self.request(),
            by,
        };
        let cell = cells::place(conversation.cell);
        let _ = self.log(cell, Command::FinishWrapUp(finish));
    }

    /// Stops counting the agent as busy with this customer, because of a hold, a transfer or the
    /// end of the conversation.
    fn rests(&mut self, at: usize) {
        if let Stands::Served(served) = &mut self.stands[at]
            && let Some(from_ms) = served.busy_from_ms.take()
        {
            self.played.busy_ms[served.agent] += self.now_ms - from_ms;
        }
    }

    /// Updates the customer's state after a phase change, which the state machine may have caused
    /// on its own.
    pub(super) fn moved(&mut self, conversation: ConversationId, phase: &Phase) {
        if self.people.courses.is_empty() {
            return;
        }
        let state = self.cells[cells::place(conversation.cell)].cell.state();
        let found = state.conversation(conversation);
        let Some(at) = found.and_then(|found| found.customer.as_str().parse::<usize>().ok()) else {
            return;
        };
        match (self.stands[at], phase) {
            (Stands::Served(_), Phase::OnHold(_)) => self.rests(at),
            (Stands::Served(served), Phase::Active(_)) => {
                self.stands[at] = Stands::Served(Served {
                    busy_from_ms: served.busy_from_ms.or(Some(self.now_ms)),
                    ..served
                });
            }
            (Stands::Served(_), Phase::Queued(_) | Phase::Offered(_)) => {
                self.rests(at);
                self.stands[at] = Stands::Waits(conversation);
                self.progress[at].stretch += 1;
                self.begin_stretch(at);
            }
            (Stands::Waits(_), Phase::Closed(_)) => {
                if self.progress[at].stretch == 0 {
                    self.over(at, None);
                }
                self.stands[at] = Stands::Away;
            }
            _ => {}
        }
    }
}
