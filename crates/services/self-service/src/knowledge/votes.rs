//! Counts whether articles helped.
//!
//! A repeated vote writes nothing, and each node has a budget for the others, so anonymous callers
//! cannot flood the control group.

use std::net::IpAddr;
use std::sync::Arc;

use kit::{CONTROL_GROUP, Transaction, principal, retry_on_conflict};
use ports::requests::errors::exhausted;
use ports::requests::network::client_network;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::knowledge::stored::{Article, Votes};
use crate::knowledge::{Knowledge, budget, read, v1};

/// How many of an article's latest voters are recognized.
const RECENT_MAX: usize = 250;

kit::entity!(|votes| Votes { kind: "article_votes", id: votes.article_id.clone() });

impl Votes {
    /// Counts a vote in place of the voter's earlier one. Its lowest bit is set if it is positive.
    fn count(&mut self, vote: u32) {
        if let Some(at) = self.recent.iter().position(|earlier| earlier >> 1 == vote >> 1) {
            let earlier = self.recent.remove(at);
            *self.total(earlier) = self.total(earlier).saturating_sub(1);
        }
        *self.total(vote) = self.total(vote).saturating_add(1);
        self.recent.push(vote);
        if self.recent.len() > RECENT_MAX {
            self.recent.remove(0);
        }
    }

    fn total(&mut self, vote: u32) -> &mut u32 {
        match vote & 1 {
            1 => &mut self.helpful,
            _ => &mut self.unhelpful,
        }
    }
}

kit::declare_handlers!(|service: &Arc<Knowledge>, request, call| {
    v1::VoteArticleRequest => {
        let voter = voter(call)?;
        (service.vote(&request.article_id, &voter, client_network(call), request.helpful)).await?;
        Ok(v1::VoteArticleResponse {})
    },
});

/// Identifies a customer. An anonymous visitor can get any number of tokens, so their address counts.
fn voter(call: &ForwardCall) -> Result<String, Refusal> {
    let caller = principal(call)?;
    Ok(match call.client_address.parse() {
        Ok(address) if !caller.verified => network(address),
        _ => format!("{}\0{}", caller.account, caller.name),
    })
}

/// Identifies a voter by their address. A host with IPv6 usually controls a whole /64.
pub(crate) fn network(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("{:x}", address.to_bits() >> 64),
    }
}

impl Knowledge {
    pub(crate) async fn vote(
        &self,
        id: &str,
        voter: &str,
        network: Option<IpAddr>,
        is_helpful: bool,
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        let records = store.local_control();
        read::public(&records, id)?;
        let tag =
            self.context.keyring.lasting_hash("article vote", format!("{id}\0{voter}").as_bytes());
        let hash = u32::from_be_bytes(tag.first_chunk().copied().unwrap_or_default());
        let vote = (hash & !1) | u32::from(is_helpful);
        if (records.get::<Votes>(id)?).is_some_and(|stored| stored.value.recent.contains(&vote)) {
            return Ok(());
        }
        retry_on_conflict!({
            if self.budgets.votes.charge(network, 1).is_err() {
                return Err(exhausted("votes", budget::BURST as usize));
            }
            let article = store.existing::<Article>(CONTROL_GROUP, id).await?;
            let found = store.get::<Votes>(CONTROL_GROUP, id).await?;
            let mut votes = found.clone().map(|stored| stored.value).unwrap_or_default();
            votes.article_id = id.to_owned();
            votes.count(vote);
            let mut writes = Transaction::default();
            (writes.require_unchanged(&article)).create_or_update(found.as_ref(), &votes);
            if store.commit(CONTROL_GROUP, writes).await?.is_some() {
                self.catch_up().await;
                return Ok(());
            }
        })
    }
}
