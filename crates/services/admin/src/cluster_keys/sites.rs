//! `AddSite` and `CancelSite`.
//!
//! Invariants: a site has at most one command that works. The log holds only the ID of its token. The
//! routing configuration does not commit with the records, so a request that fails between the two is
//! completed by repeating it.

use kit::{
    AddressBook, CONTROL_GROUP, DAY_MS, Stored, Transaction, not_allowed, principal, require,
};
use ports::requests::errors::{RefusalExt as _, field_invalid};
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use toml_edit::DocumentMut;

use crate::cluster_keys::invitation::{Invitation, shared_settings};
use crate::cluster_keys::join_tokens::RevokedToken;
use crate::cluster_keys::site_sections::{self, check_id, invalid, remove_section, set_section};
use crate::cluster_keys::v1::{
    AddSiteRequest, AddSiteResponse, CancelSiteRequest, CancelSiteResponse,
};
use crate::cluster_keys::{KeyService, TOKEN_TTL_MS_MAX, progress};

/// How long the progress of a copy is shown after the site's command has expired.
const RECORD_RETENTION_MS: u64 = 30 * DAY_MS;

/// The latest command of a site.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SiteInvitation {
    #[prost(string, tag = "1")]
    pub(crate) site: String,
    /// The site's address when the command was created.
    #[prost(string, tag = "2")]
    pub(crate) url: String,
    #[prost(uint64, tag = "3")]
    pub(crate) token_id: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) expires_wall_ms: u64,
    /// True if the routing configuration had the site before its first command.
    #[prost(bool, tag = "5")]
    was_configured: bool,
}

kit::entity!(|invitation| SiteInvitation {
    kind: "site_invitation",
    id: invitation.site.clone(),
    expires_at_ms: invitation.expires_wall_ms + RECORD_RETENTION_MS,
});

// It has the ID of the site's token, and not the token.
impl kit::Rememberable for SiteInvitation {}

impl SiteInvitation {
    fn revocation(&self) -> RevokedToken {
        RevokedToken { id: self.token_id, expires_wall_ms: self.expires_wall_ms }
    }
}

impl KeyService {
    pub(crate) async fn add_site(
        &self,
        request: &AddSiteRequest,
        call: &ForwardCall,
    ) -> Result<AddSiteResponse, Refusal> {
        let context = &self.context;
        check_id("site", &request.site)?;
        let present = Vec::from_iter(context.cluster.nodes().into_iter().map(|node| node.site));
        let AddSiteRequest { site, name, time_zone, .. } = request.clone();
        let edit = move |document: &mut DocumentMut| {
            // The first agent goes to one of the configured sites, so the present ones come too.
            if document.get("site").is_none() {
                present.iter().for_each(|site| set_section(document, site, "", ""));
            }
            set_section(document, &site, &name, &time_zone);
        };
        let rule = || async {
            let invited = self.invite(request, principal(call)?).await?;
            let error = site_sections::apply(context, call, true, edit.clone()).await?;
            error.map_or(Ok(invited), |error| Err(invalid(&error)))
        };
        let invited = context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
        if let Some(error) = site_sections::apply(context, call, false, edit).await? {
            return Err(invalid(&error));
        }
        self.command(&invited)
    }

    /// Returns the writes that give a site its address and a new command.
    async fn invite(
        &self,
        request: &AddSiteRequest,
        admin: &Principal,
    ) -> Result<(Transaction, SiteInvitation), Refusal> {
        let site = &request.site;
        let (stored, earlier) = self.read_pending(site).await?;
        let mut book = Stored::or_defaults(stored.clone()).value;
        if !request.host.is_empty() {
            book.set_typed_site(site, "host", &request.host)?;
        }
        let url = book.sites.get(site).cloned();
        let url = url.ok_or_else(|| field_invalid("host", "is required for a new site"))?;
        self.peer_addresses(&book, &url)?;
        let config = self.context.routing_config()?;
        require(config.current_site(site) == site, "site", "is the former ID of another site")?;
        let is_configured = config.sites.keys().any(|id| id.as_str() == site);
        let invitation = SiteInvitation {
            site: site.clone(),
            url,
            token_id: self.host.new_token_id(),
            expires_wall_ms: self.context.now_ms() + TOKEN_TTL_MS_MAX,
            was_configured: earlier.as_ref().map_or(is_configured, |old| old.value.was_configured),
        };
        let mut writes = Transaction::default();
        writes.create_or_update(stored.as_ref(), &book);
        writes.create_or_update(earlier.as_ref(), &invitation);
        writes.put(&self.token_record(
            admin,
            site,
            invitation.token_id,
            invitation.expires_wall_ms,
        ));
        if let Some(earlier) = &earlier {
            writes.put(&earlier.value.revocation());
        }
        Ok((writes, invitation))
    }

    /// Reads the addresses and a site's command. Refuses a site that has joined.
    async fn read_pending(
        &self,
        site: &str,
    ) -> Result<(Option<Stored<AddressBook>>, Option<Stored<SiteInvitation>>), Refusal> {
        let store = &self.context.store;
        let book = store.get(CONTROL_GROUP, AddressBook::ID).await?;
        if self.context.cluster.nodes().iter().any(|node| node.site == site) {
            let message = format!(
                "site {site} has already joined; `antiphon token join` adds a node to it, and \
                 `antiphon site retire` removes it"
            );
            return Err(not_allowed(message).with("cause", "hasJoined").with("site", site));
        }
        Ok((book, store.get(CONTROL_GROUP, site).await?))
    }

    /// Returns the addresses at which a new server at `url` reaches the members.
    fn peer_addresses(&self, book: &AddressBook, url: &str) -> Result<Vec<String>, Refusal> {
        let addresses = self.context.addresses_in(book.clone());
        let (host, port) = platform::config::host_and_port(url).unwrap_or_default();
        let is_local = platform::config::is_loopback_address(&format!("{host}:{port}"));
        let mut peers = Vec::new();
        for member in self.host.members().into_iter().filter(|member| !member.is_leaving) {
            let site = &member.site;
            let refuse = |cause: &str, message: String| {
                not_allowed(message).with("cause", cause).with("site", site)
            };
            let Some(peer) = addresses.unshared(site, &member.peer_address) else {
                let message = format!(
                    "site {site} has only the name that all sites will share; add a DNS name for its \
                     server, and run: antiphon site set {site} --host NAME"
                );
                return Err(refuse("noOwnAddress", message));
            };
            if platform::config::is_loopback_address(&peer) != is_local {
                let message = format!(
                    "a server at {host} and node {} at {peer} cannot reach each other; give that node \
                     a public name with antiphon start --host NAME, or set its listen.peer",
                    member.name
                );
                return Err(refuse("loopback", message));
            }
            peers.push(peer);
        }
        Ok(peers)
    }

    fn command(&self, invited: &SiteInvitation) -> Result<AddSiteResponse, Refusal> {
        let context = &self.context;
        let site = progress::waiting(context, &invited.site, &invited.url, invited.expires_wall_ms);
        let book = context.store.local_settings(AddressBook::ID)?;
        let peer_addresses = self.peer_addresses(&book, &invited.url)?;
        let mut settings = shared_settings(context.config.borrow().clone());
        let files = settings.iter().filter(|(key, _)| key.ends_with("_file"));
        let files = files.map(|(_, path)| path.clone()).collect();
        let own = [
            ("site.name", invited.site.clone()),
            ("cluster.join", peer_addresses.join(",")),
            ("listen.advertise_api", format!("{}:{}", site.host, site.api_port)),
            ("listen.advertise_peer", format!("{}:{}", site.host, site.peer_port)),
        ];
        settings.extend(own.map(|(key, value)| (key.to_owned(), value)));
        let token = self.host.join_token(&invited.site, invited.expires_wall_ms, invited.token_id);
        let command =
            format!("sudo antiphon start --join {}", Invitation { token, settings }.encode());
        Ok(AddSiteResponse { command, site: Some(site), peer_addresses, files })
    }

    pub(crate) async fn cancel_site(
        &self,
        request: &CancelSiteRequest,
        call: &ForwardCall,
    ) -> Result<CancelSiteResponse, Refusal> {
        let (context, site) = (&self.context, request.site.clone());
        let rule = || self.withdraw(&site);
        let canceled = context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
        if canceled.is_in_routing_config {
            return Ok(canceled);
        }
        let edit = move |document: &mut DocumentMut| remove_section(document, &site);
        let error = site_sections::apply(context, call, false, edit).await?;
        Ok(CancelSiteResponse { is_in_routing_config: error.is_some() })
    }

    /// Returns the writes that take a site's address and its command away.
    async fn withdraw(&self, site: &str) -> Result<(Transaction, CancelSiteResponse), Refusal> {
        let (stored, invitation) = self.read_pending(site).await?;
        let mut book = Stored::or_defaults(stored.clone()).value;
        let is_pending = invitation.is_some() || book.sites.contains_key(site);
        require(is_pending, "site", "is not waiting to join")?;
        book.set_site(site, "")?;
        let mut writes = Transaction::default();
        writes.create_or_update(stored.as_ref(), &book);
        let config = self.context.routing_config()?;
        let mut is_in_routing_config = config.sites.keys().any(|id| id.as_str() == site);
        if let Some(invitation) = &invitation {
            writes.require_unchanged(invitation).delete::<SiteInvitation>(site);
            writes.put(&invitation.value.revocation());
            is_in_routing_config &= invitation.value.was_configured;
        }
        Ok((writes, CancelSiteResponse { is_in_routing_config }))
    }
}
