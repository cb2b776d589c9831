//! Lets other services look up staff users in the local replica of the control group.

use std::sync::Arc;

use proto_api::v1::Refusal;
use service_kit::{ServiceContext, StaffDirectory, StaffUser};

use crate::stored::User;

/// Returns the directory of the enabled staff users.
pub fn staff_directory(context: &ServiceContext) -> Arc<dyn StaffDirectory> {
    Arc::new(LocalUsers(context.clone()))
}

struct LocalUsers(ServiceContext);

impl LocalUsers {
    fn if_enabled(&self, user: User) -> Option<StaffUser> {
        if user.disabled {
            return None;
        }
        let of_agent = || {
            let config = self.0.cluster.routing_config()?;
            let profile = service_kit::agent_profile(&config, &user.agent)?;
            Some(profile.display_name.clone()).filter(|name| !name.is_empty())
        };
        let display_name = match user.display_name.is_empty() {
            true => of_agent().unwrap_or_else(|| user.name.clone()),
            false => user.display_name.clone(),
        };
        Some(StaffUser { role: user.role(), name: user.name, display_name, agent: user.agent })
    }
}

impl StaffDirectory for LocalUsers {
    fn list(&self) -> Result<Vec<StaffUser>, Refusal> {
        let users = self.0.store.local_control().all::<User>()?.into_iter();
        Ok(users.filter_map(|user| self.if_enabled(user.value)).collect())
    }

    fn get(&self, name: &str) -> Result<Option<StaffUser>, Refusal> {
        let user = self.0.store.local_control().get::<User>(name)?;
        Ok(user.and_then(|user| self.if_enabled(user.value)))
    }
}
