//! Tests that asynchronous work is judged by the deadlines of its tickets.

use ticket_clock::{ReplyWait, TicketClock, WaitState};

use super::*;

#[test]
fn mail_is_judged_by_its_deadline_and_not_by_the_threshold_of_its_queue() {
    for (allowed_ms, expected) in [(DAY_MS, 10_000), (1, 0)] {
        let mut setup = overloaded_queue(|_, _| {});
        let workload = &mut setup.workload;
        workload.customers.truncate(100);
        workload.scripts.clear();
        for customer in &mut workload.customers {
            customer.patience_ms = DAY_MS;
            customer.accept_ms = 1_000;
            let due_wall_ms = Some(customer.at_ms + allowed_ms);
            let ticket = Some(TicketRoute { due_wall_ms, ..TicketRoute::default() });
            workload.scripts.push(ConversationScript { ticket, ..ConversationScript::default() });
        }
        let recorder = record_workload(&setup, 1);
        let report = analyze(&recorder, (*setup.routing_config).clone(), LATENCY).unwrap();
        for run in [&report.actual, &report.changed] {
            assert_eq!(run.queues.values().next().unwrap().service_level, Some(expected));
        }
    }
}

fn wait(number: u32, state: WaitState) -> ReplyWait {
    let (since_wall_ms, due_wall_ms) = (HOUR_MS, 2 * HOUR_MS);
    let ended_wall_ms = if state == WaitState::Answered { HOUR_MS + 1 } else { 0 };
    ReplyWait { number, state, since_wall_ms, due_wall_ms, ended_wall_ms, ..ReplyWait::default() }
}

fn clock(ticket: &str, queue: &str, wait: ReplyWait) -> records::Event {
    let clock = TicketClock { waits: vec![wait], ..TicketClock::default() };
    records::Event {
        kind: TicketClock::EVENT.to_owned(),
        subject: ticket.to_owned(),
        principal: "system".to_owned(),
        data: vec![clock.to_fact(), ("queue".to_owned(), queue.to_owned())],
    }
}

/// Returns how many waits of the queue `mail` were in time two days after `events`, and how many
/// count.
fn met_and_counted(events: &[records::Event]) -> (u64, u64) {
    let mut setup = overloaded_queue(|_, _| {});
    setup.workload.customers.truncate(1);
    let mut recorder = Recorder::new(HOUR_MS..2 * DAY_MS);
    let mut events = Some(events);
    simulate_observed(&setup.workload, &config(&setup, 1), &mut |cell, entry, applied| {
        if let Some(events) = events.take() {
            let mut cell = cell.clone();
            for event in events {
                cell.records_mut().append_event(event.clone(), HOUR_MS);
            }
            recorder.observe(&cell, entry, applied);
        }
    });
    let recording = recorder.recording(None, SEED);
    let queues = deadline_totals(&recording, &recording.actual, &recording.actual_visits);
    let mail = queues.iter().find(|(queue, _)| queue.as_str() == "mail");
    mail.map_or((0, 0), |(_, sums)| (sums.totals.answered_in, sums.totals.answered))
}

#[test]
fn results_follow_the_clocks_of_the_tickets() {
    let answered = || clock("T1-1", "mail", wait(1, WaitState::Answered));
    let waiting = |ticket, number| clock(ticket, "mail", wait(number, WaitState::Waiting));
    let late = ReplyWait { is_breached: true, ..wait(1, WaitState::Answered) };
    let merged = clock("T1-2", "mail", wait(1, WaitState::Retracted));
    let deleted = records::Event { kind: "ticket.deleted".to_owned(), ..answered() };
    let mut spam = clock("T1-1", "mail", wait(2, WaitState::Retracted));
    spam.data.push(("spam".to_owned(), "true".to_owned()));
    let cases = [
        ("snooze", vec![waiting("T1-1", 1), waiting("T1-1", 1), answered()], (1, 1)),
        ("bounce", vec![answered(), waiting("T1-1", 1)], (0, 1)),
        ("second question", vec![answered(), waiting("T1-1", 2)], (1, 2)),
        ("merge", vec![waiting("T1-2", 1), merged, clock("T1-1", "mail", late)], (0, 1)),
        ("move", vec![answered(), clock("T1-1", "hr", wait(1, WaitState::Answered))], (1, 1)),
        ("deletion", vec![waiting("T1-1", 1), deleted], (0, 0)),
        ("spam", vec![answered(), spam], (0, 0)),
    ];
    for (case, events, expected) in cases {
        assert_eq!(met_and_counted(&events), expected, "{case}");
    }
}
