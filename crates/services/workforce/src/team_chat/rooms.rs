//! Which rooms a user is in. Teams come from the routing configuration.

use std::collections::BTreeSet;

use kit::agent_profile;
use ports::requests::errors::{field_invalid, not_found, permission_denied};
use ports::requests::validate;
use proto_api::v1::{Principal, Refusal, Role};

use crate::team_chat::TeamChat;
use crate::team_chat::stored::RoomHead;

const ALL: &str = "all";
const TEAM_PREFIX: &str = "team:";
const USER_PREFIX: &str = "user:";

/// A room, from the point of view of one of its members.
pub(crate) enum Room {
    /// The room for announcements.
    All,
    /// The room of the team with this name.
    Team(String),
    /// The direct conversation with the user of this name.
    Direct(String),
}

impl Room {
    /// Returns the ID that the API uses.
    pub(crate) fn id(&self) -> String {
        match self {
            Self::All => ALL.to_owned(),
            Self::Team(team) => format!("{TEAM_PREFIX}{team}"),
            Self::Direct(user) => format!("{USER_PREFIX}{user}"),
        }
    }

    /// Returns the two users of a direct conversation, sorted, and none for other rooms.
    pub(crate) fn users(&self, caller: &Principal) -> Vec<String> {
        let Self::Direct(other) = self else {
            return Vec::new();
        };
        let mut users = vec![caller.name.clone(), other.clone()];
        users.sort();
        users
    }

    /// Returns the key in the store, which is the same for all members.
    pub(crate) fn key(&self, caller: &Principal) -> String {
        match self {
            Self::Direct(_) => format!("direct:{}", self.users(caller).join("/")),
            Self::All | Self::Team(_) => self.id(),
        }
    }
}

fn supervises(caller: &Principal) -> bool {
    matches!(caller.role(), Role::Supervisor | Role::Admin)
}

/// Returns the team of a team room's ID, if the caller may read the rooms of all teams.
pub(crate) fn supervised_team(caller: &Principal, id: &str) -> Option<String> {
    id.strip_prefix(TEAM_PREFIX).filter(|_| supervises(caller)).map(str::to_owned)
}

impl TeamChat {
    /// Returns the names of the teams whose rooms the caller is in.
    pub(crate) fn teams_of(&self, caller: &Principal) -> Result<BTreeSet<String>, Refusal> {
        let config = self.context.routing_config()?;
        let agents: Vec<_> = if supervises(caller) {
            config.agents.values().collect()
        } else {
            Vec::from_iter(agent_profile(&config, &caller.agent))
        };
        let teams: BTreeSet<_> = agents.iter().map(|agent| &agent.team).collect();
        Ok(teams.into_iter().filter(|team| !team.is_empty()).cloned().collect())
    }

    /// Like [`Self::room`], but supervisors also read the room of a team that no longer exists.
    pub(crate) async fn readable_room(
        &self,
        caller: &Principal,
        id: &str,
    ) -> Result<Room, Refusal> {
        let current = self.room(caller, id);
        if current.is_err()
            && let Some(team) = supervised_team(caller, id)
            && self.context.store.get::<RoomHead>(self.cell()?, id).await?.is_some()
        {
            return Ok(Room::Team(team));
        }
        current
    }

    /// Parses a room's ID. A team room that the caller is not in is `NOT_FOUND`.
    pub(crate) fn room(&self, caller: &Principal, id: &str) -> Result<Room, Refusal> {
        if id == ALL {
            return Ok(Room::All);
        }
        if let Some(team) = id.strip_prefix(TEAM_PREFIX) {
            let team = self.teams_of(caller)?.take(team);
            return team.map(Room::Team).ok_or_else(|| not_found("room", id));
        }
        match id.strip_prefix(USER_PREFIX) {
            Some(user) if user == caller.name => {
                Err(field_invalid("room", "must name another user"))
            }
            // A slash separates the users in a room's key.
            Some(user) if !user.contains('/') => {
                validate::name("room", user)?;
                Ok(Room::Direct(user.to_owned()))
            }
            _ => Err(field_invalid("room", "must be all, team:NAME or user:NAME")),
        }
    }

    /// Checks that a member of `room` may post to it.
    pub(crate) fn check_can_post(&self, caller: &Principal, room: &Room) -> Result<(), Refusal> {
        match room {
            Room::All if !supervises(caller) => {
                Err(permission_denied("only supervisors and admins can post announcements"))
            }
            Room::Direct(user) if self.staff.get(user)?.is_none() => Err(not_found("user", user)),
            _ => Ok(()),
        }
    }
}
