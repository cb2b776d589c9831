//! The fixture for the unit tests of services.
//!
//! A [`TestNode`] runs one service on the in-memory stores of [`kit::testing`]. A service's
//! own fixture wraps the node, and adds its neighbors and its requests. [`fake_mail`] is a mail
//! server, which chaos scenarios and benchmarks use too.
//!
//! ```text
//! let mut node = TestNode::with_routing(SAMPLE_ROUTING);
//! let files = files::testing::start(&node.context, &mut node.registry);
//! crate::register(&node.context, &mut node.registry, files);
//! node.start_runner();
//! node.call(v1::ListRegionsRequest {}).await?;
//! ```

pub mod fake_mail;
mod node;

use futures::future::BoxFuture;
use platform::memory::ManualClock;
use platform::{Certainty, WallClock};
use proto_api::v1::{ConversationSummary, GetConversationResponse, Principal, Refusal, Role};
use types::routing_config::RoutingConfig;

pub use codec::routing_toml::SAMPLE as SAMPLE_ROUTING;
pub use node::TestNode;

/// A manual clock whose date is in doubt. Advancing it counts as a jump.
pub struct DoubtfulClock(pub ManualClock);

impl WallClock for DoubtfulClock {
    fn now_ms(&self) -> u64 {
        self.0.now_ms()
    }

    fn certainty(&self) -> Certainty {
        Certainty::InDoubt
    }
}

/// Parses a routing configuration, and panics if it is invalid.
pub fn parse_routing(toml: &str) -> RoutingConfig {
    codec::routing_toml::parse(toml).expect("the routing configuration is valid")
}

/// Returns the user `root` with this role.
pub fn root_as(role: Role) -> Principal {
    Principal { role: role.into(), name: "root".to_owned(), ..Principal::default() }
}

/// Returns an agent who works under their user name.
pub fn agent_principal(name: &str) -> Principal {
    Principal { name: name.to_owned(), agent: name.to_owned(), ..root_as(Role::Agent) }
}

/// Returns a customer of a channel account.
pub fn customer_principal(account: &str, name: &str) -> Principal {
    Principal { account: account.to_owned(), name: name.to_owned(), ..root_as(Role::Customer) }
}

/// Answers `GetConversation` in a fake engine.
pub fn conversation_response(
    conversation: Option<ConversationSummary>,
) -> BoxFuture<'static, Result<GetConversationResponse, Refusal>> {
    Box::pin(std::future::ready(Ok(GetConversationResponse { conversation, ..Default::default() })))
}

/// Gives a fixture the fields and methods of the [`TestNode`] in its field `node`.
#[macro_export]
macro_rules! deref_to_node {
    ($fixture:ty) => {
        impl ::std::ops::Deref for $fixture {
            type Target = $crate::TestNode;

            fn deref(&self) -> &Self::Target {
                &self.node
            }
        }
    };
}
