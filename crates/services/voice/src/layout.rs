//! Derives from a call who hears what. The driver makes Asterisk match it.

use std::collections::BTreeMap;

use crate::stored::leg::Role;
use crate::stored::{Call, Stage};

/// What a leg hears from Asterisk itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audio {
    /// Nothing, or only the other leg of its bridge.
    Silence,
    Music,
    /// The tone of a phone that rings.
    Ringing,
    /// The call's playback with this number.
    Playback(u32),
}

/// The audio paths of a call, by the numbers of its legs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Layout {
    /// The pairs that hear each other. A pair has a bridge of its own, so no bridge ever changes.
    pub(crate) bridges: Vec<[u32; 2]>,
    /// What each answered party hears.
    pub(crate) audio: BTreeMap<u32, Audio>,
    /// The taps that record. Asterisk refuses to record a tap that is not up yet, and both start
    /// together so that their audio is aligned.
    pub(crate) recorded: Option<[u32; 2]>,
}

impl Layout {
    pub(crate) fn of(call: &Call) -> Self {
        let customer = call.connected(Role::Customer);
        let agent = call.connected(Role::Agent);
        let third_party = call.connected(Role::ThirdParty);
        let pair = match call.stage() {
            Stage::Forwarded => customer.zip(third_party),
            _ if call.is_talking() => customer.zip(agent),
            // A tap can only add to audio that flows, and none does while the customer is on hold.
            _ => agent.zip(third_party.or(call.connected(Role::Whisperer))),
        };
        let mut bridges = Vec::from_iter(pair.map(<[u32; 2]>::from));
        let taps = call.legs.iter().filter(|leg| leg.role() == Role::MonitorTap && leg.exists);
        let taps = taps.filter(|tap| pair.is_none_or(|(_, partner)| partner != tap.partner));
        bridges.extend(taps.map(|tap| [tap.serial, tap.partner]));

        let mut audio = BTreeMap::new();
        for leg in call.legs.iter().filter(|leg| leg.is_up && !leg.is_tap()) {
            let heard = match leg.role() {
                _ if bridges.as_flattened().contains(&leg.serial) => Audio::Silence,
                Role::Customer => alone(call),
                Role::Agent if customer.is_none() || call.consultation.is_some() => Audio::Ringing,
                _ => Audio::Silence,
            };
            audio.insert(leg.serial, heard);
        }
        let taps = call.connected(Role::CustomerTap).zip(call.connected(Role::AgentTap));
        Self { bridges, audio, recorded: taps.map(Into::into) }
    }
}

/// Returns what a customer hears who talks to no one.
fn alone(call: &Call) -> Audio {
    match (&call.playback, call.stage()) {
        (Some(playback), _) => Audio::Playback(playback.serial),
        (None, Stage::Entering | Stage::Routed) => Audio::Music,
        (None, Stage::Forwarded) => Audio::Ringing,
        (None, _) => Audio::Silence,
    }
}
