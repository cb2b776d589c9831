//! The mailed links with which a customer signs in to the help center's list of requests.
//!
//! Like a resume link, a portal link works once and for an hour, and an answer to its mail revokes
//! it. The `tickets` service decides who gets one.
//!
//! Invariant: a link neither leaves through a mailbox whose server someone untrusted may have chosen,
//! nor works after its mailbox has become one.

use kit::token::TokenPurpose;
use kit::wording::locales;
use kit::{Address, Credential, Transaction, retry_on_conflict};
use ports::requests::validate;
use prost::Message as _;
use proto_api::v1::Refusal;

use crate::model::identity;
use crate::service::Channels;
use crate::stored::RedeemedLink;
use crate::tokens::{RESUME_TTL_MS, invalid_link, link_refusal};
use crate::{CONFIRMATION_THREAD_PREFIX, OutboxMail, OutboxMessage, Purpose};

const PURPOSE: TokenPurpose = TokenPurpose::PortalLink;

/// The content of a link's token.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Grant {
    /// The cell that records the link's use and its revocation.
    #[prost(uint32, tag = "1")]
    cell: u32,
    /// Identifies the link.
    #[prost(string, tag = "2")]
    nonce: String,
    /// The mailbox that has sent it.
    #[prost(string, tag = "3")]
    account: String,
    #[prost(string, tag = "4")]
    address: String,
}

impl Grant {
    fn id(&self) -> String {
        format!("portal/{}", self.nonce)
    }

    fn credential(&self) -> Credential {
        Credential::new(self.cell, &[PURPOSE.label(), &self.nonce])
    }
}

/// What a customer gets for a portal link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortalAccess {
    /// The address that the link was sent to.
    pub address: String,
    /// The visitor token.
    pub token: String,
    /// When the token expires, in Unix milliseconds.
    pub expires_wall_ms: u64,
}

impl Channels {
    /// Returns true if an account is a mailbox that may send portal links.
    pub fn sends_portal_links(&self, account: &str) -> bool {
        self.is_mailbox(account) && !self.has_forgeable_senders(account)
    }

    /// Returns the mailboxes that may send portal links, grouped by residency and sorted by name.
    pub fn portal_mailboxes(&self) -> Vec<Vec<String>> {
        let Some(config) = self.context.cluster.routing_config() else {
            return Vec::new();
        };
        let mut groups = Vec::<Vec<String>>::new();
        for account in config.channel_accounts.keys().map(ToString::to_string) {
            if !self.sends_portal_links(&account) {
                continue;
            }
            match groups.iter_mut().find(|group| self.shares_residency(&group[0], &account)) {
                Some(group) => group.push(account),
                None => groups.push(vec![account]),
            }
        }
        groups
    }

    /// Adds a mail with a new link to a transaction of `cell`. No other link may have its `nonce`.
    pub fn enqueue_portal_link(
        &self,
        writes: &mut Transaction,
        cell: u32,
        to: &Address,
        nonce: &str,
        language: &str,
    ) {
        let grant = Grant {
            cell,
            nonce: nonce.to_owned(),
            account: to.account.clone(),
            address: to.customer.clone(),
        };
        let expires_wall_ms = self.context.now_ms() + RESUME_TTL_MS;
        let token = self.context.sign_token(PURPOSE, &grant.encode_to_vec(), expires_wall_ms);

        let language = locales::closest(language);
        let link = format!("{}/help/requests/{language}#link={token}", self.context.public_url());
        let subject = locales::text(language, "server.channels.portalSubject").to_owned();
        let mail = OutboxMessage {
            thread: format!("{CONFIRMATION_THREAD_PREFIX}{}", grant.id()),
            sequence: 1,
            customer: to.clone(),
            recipient: Some(to.clone()),
            purpose: Purpose::Announcement,
            language: language.to_owned(),
            text: locales::format(language, "server.channels.portalText", &[("link", &*link)]),
            credential: Some(grant.credential()),
            mail: OutboxMail { subject, ..OutboxMail::default() },
            give_up_ms: expires_wall_ms,
            ..OutboxMessage::default()
        };
        self.enqueue(writes, &mail);
    }

    /// Returns the cell that records the use of a link, if its token is valid.
    pub fn cell_of_portal_link(&self, token: &str) -> Option<u32> {
        let token = self.context.verify_token(PURPOSE, token).ok()?;
        Some(Grant::decode(token.payload.as_slice()).ok()?.cell)
    }

    /// Uses a link up. A repeat with the same `request_id` succeeds until the link expires.
    ///
    /// # Errors
    /// Returns `TOKEN_EXPIRED`, or `UNAUTHENTICATED` for a link that is forged, used or revoked.
    pub async fn redeem_portal_link(
        &self,
        token: &str,
        request_id: &str,
    ) -> Result<PortalAccess, Refusal> {
        validate::request_id(request_id)?;
        let token = self.context.verify_token(PURPOSE, token).map_err(link_refusal)?;
        let grant = Grant::decode(token.payload.as_slice()).map_err(|_| invalid_link())?;
        if !self.sends_portal_links(&grant.account)
            || self.context.is_revoked(&grant.credential()).await?
        {
            return Err(invalid_link());
        }

        let issuer = self.visitor_tokens.get()?;
        let redeemed = RedeemedLink {
            id: grant.id(),
            request_id: request_id.to_owned(),
            expires_wall_ms: token.expires_wall_ms,
        };
        self.use_portal_link(grant.cell, &redeemed).await?;

        let (token, expires_wall_ms) =
            issuer.issue_for_portal(&identity(&grant.account, &grant.address));
        Ok(PortalAccess { address: grant.address, token, expires_wall_ms })
    }

    async fn use_portal_link(&self, cell: u32, redeemed: &RedeemedLink) -> Result<(), Refusal> {
        retry_on_conflict!({
            if self.has_redeemed(cell, redeemed).await? {
                return Ok(());
            }
            let mut writes = Transaction::default();
            writes.create(redeemed);
            if self.context.store.commit(cell, writes).await?.is_some() {
                return Ok(());
            }
        })
    }
}
