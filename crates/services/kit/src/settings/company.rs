//! The company that runs the contact center.

use crate::{ServiceContext, Settings};

/// What customers and staff know the company as.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Company {
    /// The name, such as `Meridian Travel`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// True once the console's setup list was completed or dismissed.
    #[prost(bool, tag = "2")]
    pub setup_finished: bool,
}

impl Company {
    /// The ID of the only record.
    pub const ID: &'static str = "cluster";
}

impl Settings for Company {
    const KIND: &'static str = "company";

    fn scope(&self) -> &str {
        Self::ID
    }
}

crate::record_kind!(Company);

impl ServiceContext {
    /// Returns the company from the local replica.
    pub fn company(&self) -> Company {
        self.store.local_settings(Company::ID).unwrap_or_default()
    }

    /// Returns the company's name from the local replica. It is empty if none was set.
    pub fn company_name(&self) -> String {
        self.company().name
    }
}
