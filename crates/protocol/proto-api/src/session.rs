//! The session token, with which a client reads from the replica of whichever node it reaches.
//!
//! Its text is the era, and then the position of each Raft group: `0;0=57;1=1203`. Every response to
//! a unary call has one. A client merges them, and sends the result with its next calls.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The request and response header that carries a [`SessionToken`].
pub const SESSION_HEADER: &str = "antiphon-session";
/// The length of the longest token, which has room for 150 cells.
const TOKEN_BYTES_MAX: usize = 4_096;

/// The latest state of each Raft group that a reader has seen: the log index for a cell, and the
/// revision of the records for the control group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Positions(pub BTreeMap<u32, u64>);

impl Positions {
    /// Returns a group's position, which is 0 if nothing of it was seen.
    pub fn of(&self, group: u32) -> u64 {
        self.0.get(&group).copied().unwrap_or(0)
    }

    /// Raises a group's position to at least `position`.
    pub fn advance(&mut self, group: u32, position: u64) {
        let known = self.0.entry(group).or_default();
        *known = position.max(*known);
    }

    /// Raises every position to at least that in `other`.
    pub fn merge(&mut self, other: &Self) {
        for (group, position) in &other.0 {
            self.advance(*group, *position);
        }
    }
}

/// What a client has written and read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionToken {
    /// The cluster's era. Positions of different eras cannot be compared.
    pub era: u64,
    /// The positions.
    pub positions: Positions,
}

impl SessionToken {
    /// Adds the token of a response. One of another era replaces this one.
    pub fn merge(&mut self, response: Self) {
        if response.era == self.era {
            self.positions.merge(&response.positions);
        } else {
            *self = response;
        }
    }
}

impl fmt::Display for SessionToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.era)?;
        for (group, position) in &self.positions.0 {
            write!(formatter, ";{group}={position}")?;
        }
        Ok(())
    }
}

/// The error for text that is not a session token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InvalidToken;

impl FromStr for SessionToken {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(InvalidToken);
        }
        let mut parts = text.split(';');
        let era = parts.next().and_then(|era| era.parse().ok()).ok_or(InvalidToken)?;
        let mut positions = Positions::default();
        for part in parts {
            let (group, position) = part.split_once('=').ok_or(InvalidToken)?;
            let group = group.parse().map_err(|_| InvalidToken)?;
            positions.advance(group, position.parse().map_err(|_| InvalidToken)?);
        }
        Ok(Self { era, positions })
    }
}
