//! Names an authenticated caller.

use crate::v1::{Principal, Role};

const USER_PREFIX: &str = "user:";

impl Principal {
    /// Returns true if a [label](Self::label) is that of a staff user.
    pub fn is_user_label(label: &str) -> bool {
        label.starts_with(USER_PREFIX)
    }

    /// Returns the caller's name in audit entries and events: `user:NAME`, `key:NAME` or
    /// `customer`. A customer's ID is personal data, so it is omitted.
    pub fn label(&self) -> String {
        match self.role() {
            Role::Agent | Role::Supervisor | Role::Admin => format!("{USER_PREFIX}{}", self.name),
            Role::Integration => format!("key:{}", self.name),
            Role::Customer => "customer".to_owned(),
            Role::Unspecified => "anonymous".to_owned(),
        }
    }
}
