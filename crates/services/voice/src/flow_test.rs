//! Tests the rules of a call against a model of Asterisk and the ACD.

use ports::requests::errors::refusal;
use proto_api::v1::{ConversationState, ErrorReason, WaitEstimate};

use crate::asterisk::media::outcome_of;
use crate::driver::HangUp;
use crate::flow::requests::{self, Request};
use crate::flow::{self, ChannelState, Facts, actions};
use crate::layout::{Audio, Layout};
use crate::stored::leg::Role;
use crate::stored::{Call, Consultation, Leg, Recording, Stage};
use crate::v1::step::Kind;
use crate::v1::{CallDirection, CallOutcome, Menu, MenuOption, Prompt, Step, Waiting};

const NUMBER: &str = "+442079460958";
const OUTSIDE: &str = "+496912345678";

fn prompt(id: &str) -> Option<Prompt> {
    Some(Prompt { audio_id: id.to_owned(), ..Prompt::default() })
}

fn step(kind: Kind, target: &str) -> Option<Step> {
    Some(Step { kind: kind.into(), target: target.to_owned(), ..Step::default() })
}

/// One call, with what surrounds it.
struct World {
    call: Call,
    facts: Facts,
    recordings: Vec<Recording>,
}

impl World {
    fn new(direction: CallDirection) -> Self {
        let call = Call {
            id: format!("c1-{}", "a".repeat(24)),
            number: NUMBER.to_owned(),
            direction: direction.into(),
            started_wall_ms: 1_000,
            ..Call::default()
        };
        let mut facts = Facts { now_ms: 1_000, is_open: true, ..Facts::default() };
        facts.line.waiting = Some(Waiting {
            announce_position: true,
            announce_wait: true,
            callback_key: "1".to_owned(),
            callback_prompt: prompt("callback"),
            voicemail_key: "5".to_owned(),
            wait_minutes_max: 20,
            ..Waiting::default()
        });
        Self { call, facts, recordings: Vec::new() }
    }

    /// A call that has been answered by Asterisk, and that the rules have not seen yet.
    fn inbound() -> Self {
        let mut world = Self::new(CallDirection::Inbound);
        let leg = Leg { channel_id: "17.1".to_owned(), ..Leg::default() };
        world.call.add_leg(Role::Customer, leg, 1_000);
        world.facts.channels.insert(1, ChannelState::Up);
        world
    }

    fn in_menu() -> Self {
        let mut world = Self::inbound();
        let option = |key: &str, label: &str, step| MenuOption {
            key: key.to_owned(),
            label: label.to_owned(),
            step,
        };
        let topic = Menu {
            name: "Topic".to_owned(),
            prompt: prompt("topic"),
            options: vec![
                option("1", "Booking", step(Kind::Menu, "Number")),
                option("2", "Partner", step(Kind::Forward, OUTSIDE)),
                option("9", "Again", step(Kind::Menu, "Topic")),
            ],
            otherwise: step(Kind::Queue, "general"),
        };
        let number = Menu {
            name: "Number".to_owned(),
            prompt: prompt("number"),
            otherwise: step(Kind::Queue, "flights"),
            ..Menu::default()
        };
        world.facts.line.menus = vec![topic, number];
        world.facts.line.open = step(Kind::Menu, "Topic");
        world.run();
        world
    }

    fn waiting() -> Self {
        let mut world = Self::inbound();
        world.run();
        assert_eq!(world.request(), Some(Request::Open));
        requests::opened(&mut world.call, "c1-7", "flights", world.facts.now_ms);
        "c1-7".clone_into(&mut world.facts.conversation.conversation_id);
        "flights".clone_into(&mut world.facts.conversation.queue);
        world.assign("", ConversationState::Queued);
        world
    }

    fn talking() -> Self {
        let mut world = Self::waiting();
        world.assign("ann", ConversationState::Active);
        world.join(Role::Agent, "ann", 100);
        world.wait(10_000);
        assert!(world.call.is_talking());
        world
    }

    fn outbound() -> Self {
        let mut world = Self::new(CallDirection::Outbound);
        world.call.set_stage(Stage::Routed);
        "c1-7".clone_into(&mut world.call.conversation_id);
        "c1-7".clone_into(&mut world.facts.conversation.conversation_id);
        world.facts.conversation.asynchronous = true;
        world.assign("ann", ConversationState::Active);
        world
    }

    fn change(&mut self, rule: impl Fn(&mut Call, &Facts)) {
        let before = self.call.clone();
        rule(&mut self.call, &self.facts);
        self.recordings.extend(flow::finished_recording(&before, &self.call, self.facts.now_ms));
        self.facts.keys.clear();
        self.facts.is_playback_over = false;
        self.facts.has_playback_failed = false;
        let once = self.call.clone();
        rule(&mut self.call, &self.facts);
        assert_eq!(self.call, once, "a new leader would decide differently");
    }

    fn run(&mut self) {
        self.change(flow::advance);
    }

    fn wait(&mut self, duration_ms: u64) {
        self.facts.now_ms += duration_ms;
        self.run();
    }

    fn press(&mut self, keys: &str) {
        keys.clone_into(&mut self.facts.keys);
        self.run();
    }

    /// Lets the playback finish, and returns what the caller has heard.
    fn listen(&mut self) -> String {
        let heard = self.call.playback.as_ref().expect("a playback").media.join(" ");
        self.facts.is_playback_over = true;
        self.run();
        heard
    }

    fn assign(&mut self, agent: &str, state: ConversationState) {
        agent.clone_into(&mut self.facts.conversation.agent);
        self.facts.conversation.set_state(state);
        self.run();
    }

    fn join(&mut self, role: Role, party: &str, serial: u32) {
        self.offer(role, party, serial);
        self.set(role, ChannelState::Up);
    }

    /// Adds a browser's leg that has no audio yet.
    fn offer(&mut self, role: Role, party: &str, serial: u32) {
        let (party, added_wall_ms) = (party.to_owned(), self.facts.now_ms);
        let queue = self.facts.conversation.queue.clone();
        let leg = Leg { serial, role: role.into(), party, added_wall_ms, queue, ..Leg::default() };
        actions::join(&mut self.call, leg).unwrap();
        self.set(role, ChannelState::Ringing);
    }

    fn set(&mut self, role: Role, state: ChannelState) {
        self.facts.channels.insert(self.call.leg(role).expect("a leg").serial, state);
        self.run();
    }

    fn request(&self) -> Option<Request> {
        requests::next(&self.call, &self.facts)
    }

    fn customer_hears(&self) -> Audio {
        Layout::of(&self.call).audio[&self.call.connected(Role::Customer).unwrap()]
    }

    fn bridges(&self) -> Vec<[u32; 2]> {
        Layout::of(&self.call).bridges
    }

    fn consult_bob(&mut self) {
        let (agent, conversation_id) = ("bob".to_owned(), "c1-8".to_owned());
        let party = Consultation { agent, conversation_id, ..Consultation::default() };
        actions::consult(&mut self.call, party, self.facts.now_ms).unwrap();
        "bob".clone_into(&mut self.facts.consultation.agent);
        self.facts.consultation.set_state(ConversationState::Offered);
        self.run();
    }
}

const HUNG_UP: ChannelState = ChannelState::Gone(CallOutcome::HungUp);

#[test]
fn a_caller_hears_music_until_the_agent_has_joined() {
    let mut world = World::waiting();
    world.assign("ann", ConversationState::Active);
    assert_eq!(world.customer_hears(), Audio::Music);
    world.join(Role::Agent, "ann", 100);
    assert_eq!((world.customer_hears(), world.bridges()), (Audio::Silence, vec![[1, 100]]));

    world.set(Role::Customer, HUNG_UP);
    assert!(world.call.legs.is_empty());
    assert_eq!(world.request(), Some(Request::CloseAsCustomer));
}

#[test]
fn a_menu_takes_keys_ahead_of_its_prompts_and_remembers_them() {
    let mut world = World::in_menu();
    world.press("161904#");
    let choices = world.call.choices.iter().map(|choice| (&*choice.key, &*choice.value));
    assert_eq!(Vec::from_iter(choices), [("1", "Booking"), ("#", "61904")]);
    assert_eq!((&*world.call.target, world.request()), ("flights", Some(Request::Open)));
}

#[test]
fn unknown_keys_and_silence_lead_to_the_fallback_after_three_attempts() {
    let mut world = World::in_menu();
    world.press("7");
    assert_eq!(world.listen(), "sound:pm-invalid-option prompt:topic");
    world.wait(6_000);
    assert_eq!(world.listen(), "prompt:topic");
    assert_eq!(world.request(), None);
    world.wait(6_000);
    assert_eq!((&*world.call.target, world.request()), ("general", Some(Request::Open)));
}

#[test]
fn a_menu_that_cannot_be_played_is_skipped() {
    let mut world = World::in_menu();
    world.facts.has_playback_failed = true;
    world.listen();
    assert_eq!((&*world.call.target, world.request()), ("general", Some(Request::Open)));
}

#[test]
fn a_circle_of_menus_ends_in_the_queue() {
    let mut world = World::in_menu();
    world.press(&"9".repeat(40));
    assert_eq!(world.request(), Some(Request::Open));
}

#[test]
fn a_forward_that_is_not_answered_enters_the_queue() {
    let mut world = World::in_menu();
    world.press("2");
    assert_eq!(world.customer_hears(), Audio::Ringing);
    world.set(Role::ThirdParty, ChannelState::Gone(CallOutcome::Busy));
    assert_eq!((&*world.call.target, world.request()), ("", Some(Request::Open)));
}

#[test]
fn a_closed_queue_takes_a_voicemail_for_that_queue() {
    let mut world = World::in_menu();
    world.press("1#");
    let closed = refusal(ErrorReason::QueueClosed, "closed");
    requests::not_opened(&mut world.call, &closed, &world.facts);
    assert_eq!(world.listen(), "sound:vm-nobodyavail");
    assert_eq!(world.listen(), "sound:vm-intro");
    world.set(Role::Customer, HUNG_UP);
    assert_eq!((&*world.call.target, world.call.outcome()), ("flights", CallOutcome::Voicemail));
    assert_eq!((world.recordings.len(), world.request()), (1, None));
}

#[test]
fn a_caller_who_leaves_while_the_conversation_opens_leaves_none_behind() {
    let mut world = World::inbound();
    world.run();
    world.set(Role::Customer, HUNG_UP);
    assert_eq!(world.request(), Some(Request::Open));
}

#[test]
fn a_waiting_caller_hears_their_position_and_can_ask_for_a_callback() {
    let mut world = World::waiting();
    world.facts.conversation.position = 3;
    world.facts.conversation.wait_estimate = Some(WaitEstimate { p50_ms: 1, p80_ms: 200_000 });
    world.wait(4_000);
    let expected = "sound:queue-thereare number:3 sound:queue-callswaiting sound:queue-holdtime \
                    number:4 sound:queue-minutes prompt:callback sound:vm-leavemsg";
    assert_eq!(world.listen(), expected);

    world.press("1");
    assert_eq!(world.request(), Some(Request::KeepWaiting));
    world.facts.conversation.asynchronous = true;
    world.listen();
    assert_eq!((world.call.stage(), world.request()), (Stage::Settling, None));
}

#[test]
fn a_withheld_number_is_promised_no_callback() {
    let mut world = World::waiting();
    world.call.number.clear();
    world.press("1");
    assert_eq!((world.call.stage(), world.request()), (Stage::Routed, None));
    world.change(flow::cut_off);
    assert_eq!(world.request(), None, "a short outage ends no call");
    world.facts.now_ms += 30_000;
    world.change(flow::cut_off);
    assert_eq!(world.request(), Some(Request::CloseAsCustomer));
}

#[test]
fn a_long_wait_ends_in_voicemail_and_keeps_the_place() {
    let mut world = World::waiting();
    world.wait(20 * 60_000);
    assert_eq!(
        (world.call.stage(), world.request()),
        (Stage::Voicemail, Some(Request::KeepWaiting))
    );
}

#[test]
fn an_agent_who_reloads_keeps_the_call_and_one_who_is_gone_loses_it() {
    let mut world = World::talking();
    world.set(Role::Agent, ChannelState::Gone(CallOutcome::Lost));
    assert_eq!(world.customer_hears(), Audio::Music);
    world.wait(5_000);
    world.join(Role::Agent, "ann", 101);
    world.wait(60_000);
    assert_eq!((world.bridges(), world.request()), (vec![[1, 101]], None));

    world.set(Role::Agent, ChannelState::Gone(CallOutcome::Lost));
    world.wait(20_000);
    assert_eq!(world.request(), Some(Request::Requeue));
}

#[test]
fn an_agent_whose_audio_never_arrives_cannot_keep_the_call_by_joining_again() {
    let mut world = World::waiting();
    world.assign("ann", ConversationState::Active);
    for serial in 100..107 {
        world.offer(Role::Agent, "ann", serial);
        world.wait(4_500);
        world.set(Role::Agent, ChannelState::Gone(CallOutcome::Lost));
    }
    assert_eq!(world.request(), Some(Request::Requeue));
}

#[test]
fn a_desk_phone_rings_once_and_its_hang_up_ends_the_call() {
    for (is_answered, request) in [(false, Request::Requeue), (true, Request::CloseAsAgent)] {
        let mut world = World::waiting();
        OUTSIDE.clone_into(&mut world.facts.agent_phone);
        world.assign("ann", ConversationState::Active);
        world.set(Role::Agent, if is_answered { ChannelState::Up } else { ChannelState::Ringing });
        world.set(Role::Agent, HUNG_UP);
        assert_eq!((world.call.leg(Role::Agent), world.request()), (None, Some(request)));
    }
}

#[test]
fn a_blind_transfer_disconnects_the_agent() {
    let mut world = World::talking();
    world.assign("bob", ConversationState::Offered);
    assert_eq!((world.call.leg(Role::Agent), world.customer_hears()), (None, Audio::Music));
}

#[test]
fn a_consulted_transfer_moves_the_audio_and_then_the_conversation() {
    let mut world = World::talking();
    world.consult_bob();
    world.facts.consultation.set_state(ConversationState::Active);
    world.join(Role::ThirdParty, "bob", 200);
    assert_eq!((world.customer_hears(), world.bridges()), (Audio::Music, vec![[100, 200]]));

    actions::complete_transfer(&mut world.call, world.facts.now_ms).unwrap();
    world.run();
    assert_eq!(world.request(), Some(Request::Transfer("bob".to_owned())));
    world.assign("", ConversationState::Queued);
    world.wait(1_000);
    let end = Request::EndConsultation("c1-8".to_owned());
    assert_eq!(world.request().as_ref(), Some(&end));
    requests::done(&mut world.call, &end, world.facts.now_ms);
    assert_eq!(world.request(), Some(Request::Pick("bob".to_owned())));
    world.assign("bob", ConversationState::Active);
    assert_eq!((world.bridges(), world.request()), (vec![[1, 200]], None));
}

#[test]
fn hanging_up_during_a_consultation_does_not_drop_the_customer() {
    let mut world = World::talking();
    world.consult_bob();
    world.join(Role::ThirdParty, "bob", 200);
    actions::hang_up(&mut world.call, world.facts.now_ms);
    world.run();
    assert_eq!(world.bridges(), [[1, 200]]);
}

#[test]
fn an_agent_hears_a_whisper_during_a_hold() {
    let mut world = World::talking();
    world.join(Role::Whisperer, "sue", 300);
    world.set(Role::MonitorTap, ChannelState::Up);
    actions::set_held(&mut world.call, true, 0).unwrap();
    assert_eq!((world.customer_hears(), world.bridges()), (Audio::Music, vec![[100, 300]]));
}

#[test]
fn a_callback_ends_the_call_of_an_asterisk_that_stays_down() {
    let mut world = World::talking();
    world.change(flow::cut_off);
    world.facts.is_superseded = true;
    world.change(flow::cut_off);
    assert!(world.call.is_over() && world.call.is_callback_owed);
}

#[test]
fn a_declined_consultation_releases_the_colleague_and_keeps_the_hold() {
    let mut world = World::talking();
    world.consult_bob();
    world.facts.consultation.agent.clear();
    world.facts.consultation.set_state(ConversationState::Queued);
    world.run();
    assert_eq!(world.request(), Some(Request::EndConsultation("c1-8".to_owned())));
    assert_eq!(world.customer_hears(), Audio::Music);
}

#[test]
fn a_transfer_to_a_number_closes_the_conversation_only_once_it_answers() {
    let mut world = World::talking();
    let party = Consultation { number: OUTSIDE.to_owned(), is_blind: true, ..Default::default() };
    actions::consult(&mut world.call, party, world.facts.now_ms).unwrap();
    world.set(Role::ThirdParty, ChannelState::Ringing);
    assert_eq!(world.request(), None);
    world.set(Role::ThirdParty, ChannelState::Up);
    assert_eq!(world.request(), Some(Request::CloseAsAgent));
    world.assign("ann", ConversationState::WrapUp);
    assert_eq!(world.bridges(), [[1, 2]]);
}

#[test]
fn a_number_rings_only_once_the_agent_is_connected() {
    let mut world = World::outbound();
    assert_eq!(world.call.leg(Role::Customer), None);
    world.join(Role::Agent, "ann", 100);
    assert_eq!(world.call.leg(Role::Customer).unwrap().number, NUMBER);
    world.set(Role::Customer, ChannelState::Gone(CallOutcome::Busy));
    assert_eq!(world.call.outcome(), CallOutcome::Busy);
    assert_eq!(world.request(), Some(Request::CloseAsAgent));

    world.call.is_continuation = true;
    assert_eq!(world.request(), None, "a callback that was not answered stays with its agent");
}

#[test]
fn recording_starts_after_the_announcement_and_leaves_out_pauses_and_holds() {
    let mut world = World::waiting();
    world.facts.is_recorded = true;
    world.assign("ann", ConversationState::Active);
    world.join(Role::Agent, "ann", 100);
    assert_eq!((world.call.leg(Role::CustomerTap), world.bridges()), (None, vec![]));
    assert_eq!(world.listen(), "sound:conf-now-recording");
    for action in [actions::set_paused, actions::set_held] {
        assert!(world.call.leg(Role::CustomerTap).is_some());
        action(&mut world.call, true, 0).unwrap();
        world.run();
        assert!(!world.call.legs.iter().any(Leg::is_tap));
        action(&mut world.call, false, 0).unwrap();
        world.run();
    }
    world.set(Role::CustomerTap, ChannelState::Up);
    assert_eq!(Layout::of(&world.call).recorded, None, "Asterisk would refuse the second tap");
    world.set(Role::AgentTap, ChannelState::Up);
    assert!(Layout::of(&world.call).recorded.is_some());
    world.wait(10 * 60_000);
    world.set(Role::Customer, HUNG_UP);
    assert_eq!(world.recordings.len(), 4);
}

#[test]
fn an_announcement_that_cannot_be_played_is_replaced_before_recording_starts() {
    let mut world = World::talking();
    world.facts.line.recording_prompt = prompt("notice");
    world.facts.is_recorded = true;
    world.run();
    world.facts.has_playback_failed = true;
    assert_eq!(world.listen(), "prompt:notice");
    assert_eq!(world.call.leg(Role::CustomerTap), None);
    assert_eq!(world.listen(), "sound:conf-now-recording");
}

#[test]
fn a_supervisor_is_disconnected_when_the_call_leaves_the_queue() {
    let mut world = World::talking();
    world.join(Role::Listener, "sue", 300);
    "legal".clone_into(&mut world.facts.conversation.queue);
    world.run();
    assert_eq!(world.call.leg(Role::Listener), None);
}

#[test]
fn a_supervisor_follows_the_agent_to_a_new_connection() {
    let mut world = World::talking();
    world.join(Role::Whisperer, "sue", 300);
    world.join(Role::Agent, "ann", 101);
    world.set(Role::MonitorTap, ChannelState::Up);
    let tap = world.call.leg(Role::MonitorTap).unwrap();
    assert_eq!((tap.source, world.bridges()), (101, vec![[1, 101], [tap.serial, 300]]));
}

#[test]
fn a_caller_who_is_cut_off_keeps_their_place_and_takes_it_by_calling_again() {
    let mut lost = World::waiting();
    lost.change(flow::cut_off);
    assert_eq!(lost.request(), Some(Request::KeepWaiting));

    let mut again = World::inbound();
    again.facts.line.open = step(Kind::HangUp, "");
    again.facts.earlier_conversation_id = Some("c1-7".to_owned());
    again.run();
    assert_eq!((again.call.stage(), &*again.call.conversation_id), (Stage::Routed, "c1-7"));
}

#[test]
fn a_call_that_has_survived_a_partition_continues() {
    let mut world = World::talking();
    world.change(flow::cut_off);
    world.wait(60_000);
    assert!(world.call.is_talking() && !world.call.is_callback_owed);

    let mut world = World::waiting();
    world.change(flow::cut_off);
    world.run();
    world.wait(60_000);
    assert_eq!(world.request(), None);
}

#[test]
fn a_call_that_was_superseded_during_a_partition_leaves_the_conversation_alone() {
    let mut world = World::talking();
    world.change(flow::cut_off);
    world.facts.conversation.asynchronous = true;
    world.facts.is_superseded = true;
    world.run();
    assert_eq!((world.call.outcome(), world.request()), (CallOutcome::Lost, None));
}

#[test]
fn a_shutdown_of_asterisk_is_not_taken_for_a_caller_who_gives_up() {
    let mut world = World::waiting();
    let leg = world.call.leg(Role::Customer).unwrap();
    let outcome = outcome_of(leg, Some(HangUp { cause: 4, is_soft: true }));
    world.set(Role::Customer, ChannelState::Gone(outcome));
    assert_eq!(world.request(), Some(Request::KeepWaiting));
}
