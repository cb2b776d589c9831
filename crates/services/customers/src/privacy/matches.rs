//! Finds everyone who has an email address or a phone number, for a search, an export or an erasure.
//!
//! A [`Match`] is confirmed if the address is its ID on some account, or if its customer has proven
//! the address. The addresses of confirmed matches lead to further ones. Of an identity that several
//! people share, only the requests with the address match.
//!
//! Invariant: an address leads to the visitors who gave it, but a visitor never leads to their
//! address. Whoever persuades its owner to follow a link could otherwise export or erase their mail.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::try_join_all;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use kit::recovery::erasures::Tombstone;
use kit::{Address, AddressHolder, AddressUse, Stored, sees_everything};
use ports::requests::errors::field_invalid;
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::model::hash_of;
use crate::privacy::Target;
use crate::privacy::single_requests::RequestMatch;
use crate::stored::Profile;
use crate::{AddressForm, Customers, RequestVisibility, contact_address, v1};

/// The tickets that the description of a match names.
pub(crate) const LISTED_TICKETS_MAX: usize = 20;
/// The identities that a search finds by the address that they gave. Anyone can give any address.
const SEARCHED_HOLDERS_MAX: usize = 50;
/// Stands for an account in a cluster that has none. An address can be on its block list even so.
const NO_ACCOUNT: &str = "no-account";
/// The matches that are read or written at once.
pub(crate) const CONCURRENT_MATCHES: usize = 16;

kit::declare_handlers!(|service: &Arc<Customers>, request, call| {
    v1::ListCustomerMatchesRequest => Box::pin(list(service, request, call)).await,
});

/// A profile, or an identity without one.
#[derive(Clone)]
pub(crate) struct Match {
    /// The identity by which it was found.
    pub(crate) found_as: Address,
    pub(crate) profile: Option<Stored<Profile>>,
    pub(crate) is_confirmed: bool,
    /// False for an identity that is only there so that its address is erased from others' data.
    pub(crate) is_listed: bool,
    /// True for the profile that a request names. Others leave out the identities that they only claim.
    has_claims: bool,
}

impl Match {
    pub(crate) fn of_identity(identity: Address) -> Self {
        Self {
            found_as: identity,
            profile: None,
            is_confirmed: true,
            is_listed: true,
            has_claims: false,
        }
    }

    pub(crate) fn of_profile(profile: Stored<Profile>) -> Self {
        let first = profile.value.identities().into_iter().next().unwrap_or_default();
        Self { profile: Some(profile), has_claims: true, ..Self::of_identity(first) }
    }

    /// Returns an ID that stays the same if the identity gets a profile.
    pub(crate) fn id(&self) -> String {
        hash_of(&self.found_as)
    }

    pub(crate) fn identities(&self) -> Vec<Address> {
        let Some(profile) = &self.profile else {
            return vec![self.found_as.clone()];
        };
        let mut identities = profile.value.identities();
        identities.retain(|identity| self.has_claims || !self.only_claims(identity));
        identities
    }

    /// Returns its identities as staff see them, without former spellings.
    pub(crate) fn shown_identities(&self) -> Vec<v1::Identity> {
        let Some(profile) = &self.profile else {
            let Address { account, customer: address } = self.found_as.clone();
            return vec![v1::Identity { account, address, verified: false }];
        };
        let own = self.identities();
        let mut shown = profile.value.to_api().identities;
        shown.retain(|shown| {
            own.iter().any(|own| own.account == shown.account && own.customer == shown.address)
        });
        shown
    }

    /// Returns true if its profile has an identity only because it was added without proof.
    pub(crate) fn only_claims(&self, identity: &Address) -> bool {
        self.profile.as_ref().is_some_and(|profile| profile.value.only_claims(identity))
    }
}

/// What an export or an erasure can reach.
#[derive(Default)]
pub(crate) struct Matches {
    /// The confirmed ones come first, starting with the customer that the request names.
    pub(crate) all: Vec<Match>,
    /// The requests of shared identities that are not in `all`.
    pub(crate) requests: Vec<RequestMatch>,
    /// The stand-ins of the requests that have one of the addresses, and whether it is confirmed.
    stand_ins: BTreeMap<Address, bool>,
    /// The addresses that were followed.
    pub(crate) addresses: BTreeSet<String>,
    /// The identities of `all`, in every spelling.
    covered: BTreeSet<Address>,
    /// The tickets in which one of the addresses takes part.
    correspondents: Vec<(Address, String)>,
}

impl Customers {
    /// Returns the email address or the phone number that is an identity's ID.
    pub(crate) fn address_in(&self, identity: &Address) -> Option<String> {
        // An ID that only looks like an address is another customer's.
        let is_normal = |id: &String| contact_address(id).as_ref() == Some(id);
        let spellings = self.spellings(identity).into_iter();
        spellings.map(|spelling| spelling.customer).find(is_normal)
    }

    /// Returns the identities of a match, followed by their other spellings.
    pub(crate) fn spellings_in(&self, found: &Match) -> Vec<Address> {
        let mut all = found.identities();
        for identity in found.identities() {
            let mut others = self.spellings(&identity);
            others.retain(|spelling| !all.contains(spelling));
            all.extend(others);
        }
        all
    }

    /// Returns the identities that an address would have on all accounts, including removed ones.
    async fn identities_for(&self, address: &str) -> Vec<Address> {
        let mut identities = Vec::new();
        for account in self.context.cluster.residencies().into_keys() {
            identities.extend(self.spellings_of(account.as_str(), address).await);
        }
        identities
    }

    /// Returns the identities that a number would have had on WhatsApp, on the accounts that have no
    /// adapter now. Such an ID can also be a customer number that has the same digits.
    fn former_identities_for(&self, address: &str) -> Result<Vec<Address>, Refusal> {
        let channels = self.channels.get()?;
        let accounts = self.context.cluster.residencies().into_keys();
        let mut identities = Vec::new();
        for account in accounts.filter(|account| channels.info(account.as_str()).is_none()) {
            let on_account = |customer| Address { account: account.as_str().to_owned(), customer };
            let others = AddressForm::WhatsApp.spellings(address).into_iter().skip(1);
            identities.extend(others.map(on_account));
        }
        Ok(identities)
    }

    async fn holders(&self, address: &str) -> Result<Vec<AddressHolder>, Refusal> {
        let services = self.personal_data();
        let reads = try_join_all(services.iter().map(|service| service.holders(address)));
        Ok(reads.await?.concat())
    }

    /// Returns an identity's profile, or the identity alone if no profile has it with good reason.
    async fn match_for(&self, identity: Address) -> Result<Match, Refusal> {
        let profile = self.lookup(&identity).await?.profile;
        let profile = profile.filter(|profile| !profile.value.only_claims(&identity));
        Ok(Match { profile, ..Match::of_identity(identity) })
    }

    async fn matches_for(
        &self,
        identities: impl IntoIterator<Item = Address>,
    ) -> Result<Vec<Match>, Refusal> {
        let reads = Vec::from_iter(identities.into_iter().map(|identity| self.match_for(identity)));
        stream::iter(reads).buffered(CONCURRENT_MATCHES).try_collect().await
    }

    fn add_match(&self, matches: &mut Matches, found: Match) {
        if !matches.covered.contains(&found.found_as) {
            matches.covered.extend(self.spellings_in(&found));
            matches.all.push(found);
        }
    }

    /// Returns an address of a match that has not been followed.
    fn next_address(&self, matches: &Matches) -> Option<String> {
        let mut addresses = matches.all.iter().flat_map(|found| {
            let own = found.identities().into_iter().filter(|own| !found.only_claims(own));
            own.filter_map(|own| self.address_in(&own))
        });
        addresses.find(|address| !matches.addresses.contains(address))
    }

    /// Returns an identity if anything is stored about it, and the first identity of a profile that
    /// only claims it.
    async fn probe(&self, identity: Address) -> Result<(Option<Match>, Option<Address>), Refusal> {
        let Some(profile) = self.lookup(&identity).await?.profile else {
            let has_data = Box::pin(self.has_data(identity.clone())).await?;
            return Ok((has_data.then(|| Match::of_identity(identity)), None));
        };
        if profile.value.only_claims(&identity) {
            let claimant = Match::of_profile(profile).found_as;
            return Ok((Some(Match::of_identity(identity)), Some(claimant)));
        }
        Ok((Some(Match { profile: Some(profile), ..Match::of_identity(identity) }), None))
    }

    /// Adds the confirmed matches of an address. Returns the identities of the unconfirmed ones.
    async fn follow(&self, matches: &mut Matches, address: &str) -> Result<Vec<Address>, Refusal> {
        matches.addresses.insert(address.to_owned());
        let mut candidates = self.identities_for(address).await;
        candidates.retain(|identity| !matches.covered.contains(identity));
        let probes = try_join_all(candidates.into_iter().map(|identity| self.probe(identity)));
        let holders = self.holders(address);
        let former = self.former_identities_for(address)?;
        let former = try_join_all(former.into_iter().map(|identity| self.probe(identity)));
        let (probed, holders, former) = futures::try_join!(probes, holders, former)?;

        let mut unconfirmed =
            Vec::from_iter(former.into_iter().filter_map(|(own, _)| Some(own?.found_as)));
        for (own, claimant) in probed {
            own.into_iter().for_each(|own| self.add_match(matches, own));
            unconfirmed.extend(claimant);
        }

        let on_account = |account: String| Address { account, customer: address.to_owned() };
        let account = holders.first().map(|holder| holder.identity.account.clone());
        let mut confirmed = BTreeSet::new();
        let mut shared = BTreeSet::new();
        for AddressHolder { identity, usage } in holders {
            match usage {
                AddressUse::Request { stand_in, is_confirmed } => {
                    *matches.stand_ins.entry(stand_in).or_default() |= is_confirmed;
                    shared.insert(identity);
                }
                AddressUse::Confirmed => drop(confirmed.insert(identity)),
                AddressUse::Unconfirmed => unconfirmed.push(identity),
                AddressUse::Participant(ticket_id) => {
                    confirmed.insert(on_account(identity.account.clone()));
                    matches.correspondents.push((identity, ticket_id));
                }
            }
        }
        // The pre-chat form also names a shared browser, which must not be offered as a whole.
        unconfirmed.retain(|identity| !shared.contains(identity));
        for found in self.matches_for(confirmed).await? {
            self.add_match(matches, found);
        }

        // An address is erased by the job of an identity that has it, whose tombstone also makes a
        // restore repeat that.
        let has_it = |identity| self.address_in(identity).as_deref() == Some(address);
        if !matches.covered.iter().any(has_it) {
            let identity = on_account(account.map_or_else(|| self.default_account(), Ok)?);
            self.add_match(matches, Match { is_listed: false, ..Match::of_identity(identity) });
        }
        Ok(unconfirmed)
    }

    /// Returns the account on which to erase an address that no account knows. On a mailbox, its
    /// tombstone also stops imports.
    fn default_account(&self) -> Result<String, Refusal> {
        // Without the configuration, this node does not know the accounts yet.
        self.context.routing_config()?;

        let channels = self.channels.get()?;
        let accounts = self.context.cluster.residencies().into_keys();
        let accounts = accounts.map(|account| account.as_str().to_owned());
        let is_mailbox = |account: &str| channels.info(account).is_some_and(|info| info.is_email);
        Ok(accounts.min_by_key(|account| !is_mailbox(account)).unwrap_or(NO_ACCOUNT.to_owned()))
    }

    /// Returns everything that an export or an erasure of `target` can reach.
    pub(crate) async fn matches(
        &self,
        target: &Target,
        call: &ForwardCall,
    ) -> Result<Matches, Refusal> {
        let mut matches = Matches::default();
        let mut next = None;
        match target {
            Target::Profile(id) => {
                self.add_match(&mut matches, Match::of_profile(self.visible(id, call).await?));
            }
            Target::Identity(identity, spellings) => {
                self.add_match(&mut matches, Match::of_identity(identity.clone()));
                for other in spellings {
                    if !matches.covered.contains(other) && self.has_data(other.clone()).await? {
                        self.add_match(&mut matches, Match::of_identity(other.clone()));
                    }
                }
            }
            Target::Address(address) => next = Some(address.clone()),
            Target::Request(ticket_id) => {
                let found = self.requests.get()?.stand_in(ticket_id).await?;
                matches.stand_ins.extend(found.map(|stand_in| (stand_in, true)));
            }
        }

        let mut unconfirmed = BTreeSet::new();
        while let Some(address) = next.take().or_else(|| self.next_address(&matches)) {
            unconfirmed.extend(Box::pin(self.follow(&mut matches, &address)).await?);
        }
        matches.requests = Box::pin(self.requests_in(&matches)).await?;
        for found in self.matches_for(unconfirmed).await? {
            self.add_match(&mut matches, Match { is_confirmed: false, ..found });
        }
        Ok(matches)
    }

    /// Returns the requests that have a followed address, apart from those that another match covers.
    async fn requests_in(&self, matches: &Matches) -> Result<Vec<RequestMatch>, Refusal> {
        let mut reads = Vec::new();
        for (stand_in, &is_confirmed) in &matches.stand_ins {
            reads.push(async move {
                let found = self.request_of(stand_in).await?;
                let stand_in = stand_in.clone();
                Ok::<_, Refusal>(found.map(|(request, _)| RequestMatch {
                    stand_in,
                    request,
                    is_confirmed,
                }))
            });
        }
        let all: Vec<_> = stream::iter(reads).buffered(CONCURRENT_MATCHES).try_collect().await?;
        let all = Vec::from_iter(all.into_iter().flatten());

        let is_covered = |found: &RequestMatch| {
            matches.covered.contains(&found.request.customer)
                || all.iter().any(|other| found.is_part_of(other))
        };
        Ok(all.iter().filter(|found| !is_covered(found)).cloned().collect())
    }

    /// Like [`Self::matches`], without the unconfirmed ones that `match_ids` does not name.
    pub(crate) async fn chosen_matches(
        &self,
        target: &Target,
        match_ids: &[String],
        call: &ForwardCall,
    ) -> Result<Matches, Refusal> {
        let mut matches = Box::pin(self.matches(target, call)).await?;
        let known = BTreeSet::from_iter(matches.all.iter().flat_map(Match::identities));
        let mut known = BTreeSet::from_iter(known.iter().map(hash_of));
        known.extend(matches.requests.iter().map(RequestMatch::id));
        for id in match_ids.iter().filter(|id| !known.contains(*id)) {
            // An earlier attempt of the request can have erased it.
            let cells = self.context.store.cells().into_iter();
            let reads = cells.map(|cell| self.context.store.get::<Tombstone>(cell, id));
            if try_join_all(reads).await?.iter().all(Option::is_none) {
                let problem =
                    format!("has {id}, which does not match this customer; list them again");
                return Err(field_invalid("match_ids", problem));
            }
        }
        let is_chosen = |identity: &Address| match_ids.contains(&hash_of(identity));
        matches.all.retain(|found| found.is_confirmed || found.identities().iter().any(is_chosen));
        matches.requests.retain(|found| found.is_confirmed || is_chosen(&found.stand_in));
        Ok(matches)
    }

    /// Describes a match with up to `tickets_max` of its tickets, and without its conversations.
    async fn describe(
        &self,
        found: &Match,
        tickets_max: usize,
    ) -> Result<v1::CustomerMatch, Refusal> {
        let requests = self.requests.get()?;
        let identities = self.spellings_in(found);
        let reads =
            identities.iter().map(|identity| requests.tickets_of(identity, tickets_max + 1));
        let tickets = try_join_all(reads).await?.concat();

        let profile = found.profile.as_ref().map(|profile| profile.value.to_api());
        let profile = profile.unwrap_or_default();
        let in_tickets = tickets.iter().map(|ticket| ticket.customer_name.clone());
        let mut names = profile.details.map(|details| details.name).into_iter().chain(in_tickets);
        let listed = tickets.iter().take(tickets_max).map(|ticket| v1::MatchedTicket {
            ticket_id: ticket.ticket_id.clone(),
            subject: ticket.subject.clone(),
        });
        Ok(v1::CustomerMatch {
            match_id: found.id(),
            customer_id: profile.customer_id,
            name: names.find(|name| !name.is_empty()).unwrap_or_default(),
            identities: found.shown_identities(),
            confirmed: found.is_confirmed,
            tickets: listed.collect(),
            has_more_tickets: tickets.len() > tickets_max,
            conversation_count: 0,
            single_request: false,
        })
    }

    async fn describe_fully(&self, found: &Match) -> Result<v1::CustomerMatch, Refusal> {
        let subjects = self.spellings_in(found).into_iter().map(|identity| self.subject(identity));
        let (described, subjects) =
            futures::try_join!(self.describe(found, LISTED_TICKETS_MAX), try_join_all(subjects))?;
        let counts = subjects.iter().map(|(subject, _)| subject.conversation_ids.len() as u32);
        Ok(v1::CustomerMatch { conversation_count: counts.sum(), ..described })
    }

    /// Returns those who have an address and of whom the caller sees a request. It reads only profiles
    /// and tickets, and follows no further address, so that it is quick enough for a search.
    pub(crate) async fn search_address(
        &self,
        caller: &Principal,
        address: &str,
    ) -> Result<Vec<v1::CustomerMatch>, Refusal> {
        let requests = self.requests.get()?;
        let mut found = Vec::new();
        for own in self.matches_for(self.identities_for(address).await).await? {
            if own.profile.is_some() || !requests.tickets_of(&own.found_as, 1).await?.is_empty() {
                found.push(own);
            }
        }

        let mut holders = self.holders(address).await?;
        holders.sort_by_key(|holder| holder.usage != AddressUse::Confirmed);
        for AddressHolder { mut identity, usage } in holders.into_iter().take(SEARCHED_HOLDERS_MAX)
        {
            if matches!(usage, AddressUse::Participant(_)) {
                address.clone_into(&mut identity.customer);
            }
            let is_confirmed = matches!(usage, AddressUse::Confirmed | AddressUse::Participant(_));
            found.push(Match { is_confirmed, ..self.match_for(identity).await? });
        }

        let mut matches = Matches::default();
        for found in found {
            if self.shows_match(caller, &found).await? {
                self.add_match(&mut matches, found);
            }
        }
        try_join_all(matches.all.iter().map(|found| self.describe(found, 0))).await
    }

    /// Returns true if the caller sees a request of the identity that has the address, and its profile.
    async fn shows_match(&self, caller: &Principal, found: &Match) -> Result<bool, Refusal> {
        if sees_everything(caller) {
            return Ok(true);
        }
        let requests = self.requests.get()?;
        if requests.request_visibility(caller, &found.found_as).await? != RequestVisibility::Visible
        {
            return Ok(false);
        }
        match &found.profile {
            Some(profile) => self.sees_by_tickets(caller, &profile.value).await,
            None => Ok(self.context.may_serve(caller, &found.found_as.account)),
        }
    }
}

async fn list(
    service: &Customers,
    request: &v1::ListCustomerMatchesRequest,
    call: &ForwardCall,
) -> Result<v1::ListCustomerMatchesResponse, Refusal> {
    let target = service.target(&request.customer_id, request.identity.as_ref()).await?;
    let matches = service.matches(&target, call).await?;

    let listed = matches.all.iter().filter(|found| found.is_listed);
    let reads = Vec::from_iter(listed.map(|found| service.describe_fully(found)));
    let mut described: Vec<v1::CustomerMatch> =
        stream::iter(reads).buffered(CONCURRENT_MATCHES).try_collect().await?;
    described.extend(matches.requests.iter().map(RequestMatch::describe));
    described.sort_by_key(|found| !found.confirmed);

    let confirmed = matches.all.iter().filter(|found| found.is_confirmed);
    let erased = BTreeSet::from_iter(confirmed.flat_map(|found| service.spellings_in(found)));
    let others = matches.correspondents.into_iter().filter(|(owner, _)| !erased.contains(owner));
    let other_ticket_ids = BTreeSet::from_iter(others.map(|(_, ticket_id)| ticket_id));
    Ok(v1::ListCustomerMatchesResponse {
        matches: described,
        other_ticket_ids: Vec::from_iter(other_ticket_ids),
    })
}
