//! Leads a caller through a line's steps and menus.
//!
//! Invariant: every path ends. A caller who presses nothing, or who goes in a circle,
//! reaches a queue or the voicemail.

use super::Facts;
use super::sounds::{custom, custom_or, say, stock, stored};
use super::waiting::FIRST_ANNOUNCEMENT_MS;
use crate::stored::leg::Role;
use crate::stored::{Call, Stage};
use crate::v1::call_event::Kind as EventKind;
use crate::v1::step::Kind;
use crate::v1::{CallOutcome, Line, Menu, MenuChoice, Step};

/// How long a menu waits for a key.
const KEY_WAIT_MS: u64 = 6_000;
/// The number of unknown keys and silences after which a menu gives up.
const ATTEMPTS_MAX: u32 = 3;
/// The number of steps after which a caller leaves the menus.
const STEPS_MAX: u32 = 30;
const INPUT_DIGITS_MAX: usize = 32;

/// Decides what happens to a new inbound call, once it is answered.
pub(super) fn begin(call: &mut Call, facts: &Facts) {
    if call.connected(Role::Customer).is_none() {
        return;
    }
    let line = &facts.line;
    call.language.clone_from(&line.language);
    say(call, facts.incident_audio.as_deref().map(stored));
    if !facts.is_open {
        return turn_away(call, line, facts.now_ms);
    }
    match &facts.earlier_conversation_id {
        Some(earlier) => take_earlier_place(call, earlier, facts.now_ms),
        None => take_step(call, line.open.as_ref(), line),
    }
}

/// Puts a caller who calls again into the conversation that was waiting to call them back.
pub(super) fn take_earlier_place(call: &mut Call, conversation_id: &str, now_ms: u64) {
    conversation_id.clone_into(&mut call.conversation_id);
    call.is_continuation = true;
    call.set_stage(Stage::Routed);
    call.waiting_wall_ms = now_ms;
    call.due_wall_ms = now_ms + FIRST_ANNOUNCEMENT_MS;
    call.log(EventKind::Returned, "", now_ms);
}

fn was_turned_away(call: &Call) -> bool {
    call.events.iter().any(|event| event.kind() == EventKind::Closed)
}

/// Handles a call that the line or a queue does not take now.
pub(super) fn turn_away(call: &mut Call, line: &Line, now_ms: u64) {
    if was_turned_away(call) {
        return fall_back(call);
    }
    call.log(EventKind::Closed, "", now_ms);
    let mut step = line.closed.clone().unwrap_or_default();
    if step.kind() == Kind::Unspecified {
        step.set_kind(Kind::Voicemail);
    }
    if step.kind() == Kind::Voicemail && step.target.is_empty() && call.stage() == Stage::Entering {
        step.target.clone_from(&call.target);
    }
    if matches!(step.kind(), Kind::Voicemail | Kind::HangUp)
        && custom(step.prompt.as_ref()).is_none()
    {
        say(call, [stock("vm-nobodyavail")]);
    }
    take_step(call, Some(&step), line);
}

/// Sends a caller whose step has led nowhere to the account's queue, or to voicemail if they have
/// already been turned away.
pub(super) fn fall_back(call: &mut Call) {
    call.steps += 1;
    call.target.clear();
    if was_turned_away(call) { enter_voicemail(call) } else { call.set_stage(Stage::Entering) }
}

fn take_step(call: &mut Call, step: Option<&Step>, line: &Line) {
    let step = step.cloned().unwrap_or_default();
    call.steps += 1;
    call.attempts = 0;
    call.due_wall_ms = 0;
    call.input.clear();
    if call.steps > STEPS_MAX {
        return fall_back(call);
    }
    if !step.language.is_empty() {
        call.language.clone_from(&step.language);
    }
    say(call, custom(step.prompt.as_ref()));
    call.target.clone_from(&step.target);
    match step.kind() {
        Kind::Unspecified | Kind::Queue => call.set_stage(Stage::Entering),
        Kind::Menu => match current_menu(call, line) {
            Some(menu) => {
                call.set_stage(Stage::Menu);
                say(call, custom(menu.prompt.as_ref()));
            }
            None => fall_back(call),
        },
        Kind::Voicemail => enter_voicemail(call),
        Kind::Forward => call.set_stage(Stage::Forwarded),
        Kind::HangUp => say_goodbye(call, CallOutcome::EndedBySystem),
    }
}

fn current_menu<'a>(call: &Call, line: &'a Line) -> Option<&'a Menu> {
    line.menus.iter().find(|menu| menu.name == call.target)
}

/// Handles the keys and the silences of a caller in a menu.
pub(super) fn advance(call: &mut Call, facts: &Facts) {
    let line = &facts.line;
    for key in facts.keys.chars() {
        if let Some(menu) = current_menu(call, line).filter(|_| call.stage() == Stage::Menu) {
            press(call, menu, key, line);
        }
    }
    if call.stage() != Stage::Menu || call.playback.is_some() {
        return;
    }
    // An admin can remove the menu during the call.
    let Some(menu) = current_menu(call, line) else {
        return fall_back(call);
    };
    if facts.has_playback_failed && facts.keys.is_empty() {
        // A caller cannot answer a question that they have not heard.
        take_step(call, menu.otherwise.as_ref(), line);
    } else if call.due_wall_ms == 0 {
        call.due_wall_ms = facts.now_ms + KEY_WAIT_MS;
    } else if facts.now_ms >= call.due_wall_ms {
        if call.input.is_empty() {
            ask_again(call, menu, line);
        } else {
            finish_input(call, menu, line);
        }
    }
}

fn press(call: &mut Call, menu: &Menu, key: char, line: &Line) {
    call.playback = None;
    call.due_wall_ms = 0;
    if menu.options.is_empty() {
        if key.is_ascii_digit() {
            call.input.push(key);
        }
        if key == '#' || call.input.len() == INPUT_DIGITS_MAX {
            finish_input(call, menu, line);
        }
    } else if let Some(option) = menu.options.iter().find(|option| option.key.starts_with(key)) {
        remember(call, menu, &option.key, option.label.clone());
        take_step(call, option.step.as_ref(), line);
    } else {
        say(call, [stock("pm-invalid-option")]);
        ask_again(call, menu, line);
    }
}

fn finish_input(call: &mut Call, menu: &Menu, line: &Line) {
    let digits = std::mem::take(&mut call.input);
    if !digits.is_empty() {
        remember(call, menu, "#", digits);
    }
    take_step(call, menu.otherwise.as_ref(), line);
}

/// Keeps the latest answer to each menu for the agent.
fn remember(call: &mut Call, menu: &Menu, key: &str, value: String) {
    call.choices.retain(|choice| choice.menu != menu.name);
    call.choices.push(MenuChoice { menu: menu.name.clone(), key: key.to_owned(), value });
}

fn ask_again(call: &mut Call, menu: &Menu, line: &Line) {
    call.attempts += 1;
    call.due_wall_ms = 0;
    if call.attempts < ATTEMPTS_MAX {
        return say(call, custom(menu.prompt.as_ref()));
    }
    call.playback = None;
    take_step(call, menu.otherwise.as_ref(), line);
}

/// Sends the caller to voicemail, after what they are about to hear.
pub(super) fn enter_voicemail(call: &mut Call) {
    call.set_stage(Stage::Voicemail);
    call.set_outcome(CallOutcome::Voicemail);
    call.attempts = 0;
    call.recording_wall_ms = 0;
}

/// Plays the invitation to leave a message, and starts the recording after it.
pub(super) fn invite_voicemail(call: &mut Call, facts: &Facts) {
    if call.attempts == 0 {
        call.attempts = 1;
        return say(call, [custom_or(facts.line.voicemail_prompt.as_ref(), "vm-intro")]);
    }
    call.recording_wall_ms = facts.now_ms;
    call.is_callback_owed |= !call.conversation_id.is_empty();
}

pub(super) fn say_goodbye(call: &mut Call, outcome: CallOutcome) {
    say(call, [stock("vm-goodbye")]);
    call.set_stage(Stage::Goodbye);
    call.set_outcome(outcome);
}
