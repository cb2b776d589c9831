//! Creates, lists and revokes join tokens, and decides whether one still admits a node.
//!
//! A node that joins gets the cluster key, which signs admin tokens. A join token therefore ends with
//! the access of the admin who created it. Tokens that are signed with the keys on a disk have no
//! record, and end only with their key or their lifetime.

use std::time::Duration;

use futures::future::try_join_all;
use kit::{
    CONTROL_GROUP, DAY_MS, Entity as _, Order, PasswordHistory, Scan, ServiceContext,
    StaffDirectory, Transaction, not_allowed, principal,
};
use ports::requests::errors::{not_found, refusal};
use proto_api::v1::{ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::cluster_keys::{KeyService, token_expiry, v1};

/// How long a call that must work without a quorum waits for the control leader.
const LEADER_WAIT: Duration = Duration::from_secs(2);

/// A join token that is refused although it has not expired.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RevokedToken {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) expires_wall_ms: u64,
}

kit::entity!(|token| RevokedToken {
    kind: "revoked_join_token",
    reserved: true,
    id: token.id.to_string(),
    expires_at_ms: token.expires_wall_ms + DAY_MS,
});

/// A join token, with the admin who has created it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TokenIssuer {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    expires_wall_ms: u64,
    #[prost(string, tag = "3")]
    user: String,
    #[prost(uint64, tag = "4")]
    credential_generation: u64,
    /// Empty in format 10.
    #[prost(string, tag = "5")]
    site: String,
    /// The cluster key that signed the token. Absent in format 10.
    #[prost(uint32, optional, tag = "6")]
    key_id: Option<u32>,
}

kit::entity!(|issuer| TokenIssuer {
    kind: "join_token_issuer",
    reserved: true,
    id: issuer.id.to_string(),
    expires_at_ms: issuer.expires_wall_ms + DAY_MS,
});

impl TokenIssuer {
    /// Returns the admin's name in the audit log. Only admins create tokens.
    fn label(&self) -> String {
        let name = self.user.clone();
        Principal { role: Role::Admin.into(), name, ..Principal::default() }.label()
    }
}

/// Returns the admin who created a join token, as the audit log names them, if the token has a record.
///
/// # Errors
/// Returns `INTERNAL` if the record is corrupt.
pub async fn creator_of(
    context: &ServiceContext,
    token_id: u64,
) -> Result<Option<String>, Refusal> {
    let issuer = context.store.get_or_local::<TokenIssuer>(&token_id.to_string()).await?;
    Ok(issuer.map(|issuer| issuer.value.label()))
}

/// Checks that a join token was not revoked, and that its creator has not lost their access.
///
/// # Errors
/// Returns `JOIN_TOKEN_INVALID`, or a failure to reach the control group's leader.
pub async fn check_not_revoked(
    context: &ServiceContext,
    staff: &dyn StaffDirectory,
    token_id: u64,
) -> Result<(), Refusal> {
    match why_ended(context, staff, token_id).await? {
        Some(reason) => Err(refusal(ErrorReason::JoinTokenInvalid, reason)),
        None => Ok(()),
    }
}

async fn why_ended(
    context: &ServiceContext,
    staff: &dyn StaffDirectory,
    token_id: u64,
) -> Result<Option<&'static str>, Refusal> {
    let (store, id) = (&context.store, token_id.to_string());
    if store.get::<RevokedToken>(CONTROL_GROUP, &id).await?.is_some() {
        return Ok(Some("this token was revoked, or its command was canceled or replaced"));
    }
    let Some(issuer) = store.get::<TokenIssuer>(CONTROL_GROUP, &id).await? else {
        return Ok(None);
    };

    let TokenIssuer { user, credential_generation, .. } = issuer.value;
    let history = store.get::<PasswordHistory>(CONTROL_GROUP, &user).await?;
    let history = history.map(|stored| stored.value).unwrap_or_default();
    let has_ended = history.ends_shared(credential_generation) || staff.is_former_admin(&user)?;
    Ok(has_ended.then_some(
        "the admin who created this token was removed or demoted, or their password was reset; \
         create another",
    ))
}

impl KeyService {
    /// Returns the record of a token that `admin` is about to get.
    pub(crate) fn token_record(
        &self,
        admin: &Principal,
        site: &str,
        id: u64,
        expires_wall_ms: u64,
    ) -> TokenIssuer {
        TokenIssuer {
            id,
            expires_wall_ms,
            user: admin.name.clone(),
            credential_generation: admin.credential_generation,
            site: site.to_owned(),
            key_id: Some(self.context.keyring.active()),
        }
    }

    pub(crate) async fn create_join_token(
        &self,
        request: &v1::CreateJoinTokenRequest,
        call: &ForwardCall,
    ) -> Result<v1::CreateJoinTokenResponse, Refusal> {
        let admin = principal(call)?;
        let expires_wall_ms = token_expiry(request, self.context.now_ms())?;
        let id = self.host.new_token_id();

        let mut writes = Transaction::default();
        writes.put(&self.token_record(admin, &request.site, id, expires_wall_ms));
        let commit = self.context.store.commit(CONTROL_GROUP, writes);
        // A built-in admin may need a token while there is no quorum, and has no access to lose.
        let is_recorded = if admin.is_built_in() {
            matches!(tokio::time::timeout(LEADER_WAIT, commit).await, Ok(Ok(_)))
        } else {
            commit.await?;
            true
        };

        Ok(v1::CreateJoinTokenResponse {
            token: self.host.join_token(&request.site, expires_wall_ms, id),
            expires_wall_ms,
            token_id: if is_recorded { id.to_string() } else { String::new() },
        })
    }

    /// Returns true if a token would admit a node now.
    async fn is_open(&self, issuer: &TokenIssuer) -> Result<bool, Refusal> {
        let context = &self.context;
        let is_retired = issuer.key_id.is_some_and(|key| key < context.keyring.oldest_accepted());
        let is_expired = issuer.expires_wall_ms <= context.now_ms();
        if is_retired || is_expired || self.host.node_admitted_by(issuer.id).is_some() {
            return Ok(false);
        }
        Ok(why_ended(context, &*self.staff, issuer.id).await?.is_none())
    }

    /// Returns true if an unused token is known to admit no node. It needs no quorum, so the cluster's
    /// page still shows the new sites during an outage.
    pub(crate) async fn has_ended(&self, token_id: u64) -> Result<bool, Refusal> {
        let found = self.context.store.local_control().get::<TokenIssuer>(&token_id.to_string())?;
        let Some(issuer) = found.filter(|_| self.host.node_admitted_by(token_id).is_none()) else {
            return Ok(false);
        };
        let checked = tokio::time::timeout(LEADER_WAIT, self.is_open(&issuer.value)).await;
        Ok(checked == Ok(Ok(false)))
    }

    pub(crate) async fn list_join_tokens(
        &self,
        request: &v1::ListJoinTokensRequest,
    ) -> Result<v1::ListJoinTokensResponse, Refusal> {
        let all = Scan::prefix(TokenIssuer::KIND, Order::Id, "");
        let scan = Scan { cursor: request.page_token.clone(), limit: request.page_size, ..all };
        let page = self.context.store.scan::<TokenIssuer>(CONTROL_GROUP, scan).await?;

        let describe = async |issuer: TokenIssuer| {
            let is_open = self.is_open(&issuer).await?;
            Ok::<_, Refusal>(is_open.then(|| v1::JoinToken {
                token_id: issuer.id.to_string(),
                created_by: issuer.label(),
                expires_wall_ms: issuer.expires_wall_ms,
                site: issuer.site,
            }))
        };
        let described = try_join_all(page.items.into_iter().map(|stored| describe(stored.value)));
        Ok(v1::ListJoinTokensResponse {
            tokens: described.await?.into_iter().flatten().collect(),
            next_page_token: page.next_cursor,
        })
    }

    pub(crate) async fn revoke_join_token(
        &self,
        request: &v1::RevokeJoinTokenRequest,
        call: &ForwardCall,
    ) -> Result<v1::RevokeJoinTokenResponse, Refusal> {
        let store = &self.context.store;
        let rule = || async {
            let found = store.get::<TokenIssuer>(CONTROL_GROUP, &request.token_id).await?;
            let issuer = found.ok_or_else(|| not_found("join_token", &request.token_id))?.value;
            // A success would tell the admin that the token has done no harm.
            if let Some(node) = self.host.node_admitted_by(issuer.id) {
                return Err(not_allowed(format!(
                    "node {node} has already joined with this token; if you do not know it, \
                     respond as to a stolen node"
                )));
            }

            let mut writes = Transaction::default();
            writes.put(&RevokedToken { id: issuer.id, expires_wall_ms: issuer.expires_wall_ms });
            writes.audit_detail("token_id", request.token_id.clone()).use_reserve();
            Ok((writes, v1::RevokeJoinTokenResponse {}))
        };
        store.write(call, CONTROL_GROUP, &request.request_id, rule).await
    }
}
