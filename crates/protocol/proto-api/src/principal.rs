//! Names an authenticated caller.

use crate::v1::{Principal, Role};

impl Principal {
    /// Returns the caller's name in audit entries and events: `user:NAME`, `key:NAME` or
    /// `customer`. A customer's ID is personal data, so it is omitted.
    pub fn label(&self) -> String {
        match self.role() {
            Role::Agent | Role::Supervisor | Role::Admin => format!("user:{}", self.name),
            Role::Integration => format!("key:{}", self.name),
            Role::Customer => "customer".to_owned(),
            Role::Unspecified => "anonymous".to_owned(),
        }
    }
}
