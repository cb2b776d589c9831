//! Exports what is stored about a customer's [matches](crate::privacy::matches).
//!
//! The records come in two parts. One can be handed to the customer, and the other has what staff and
//! other people wrote.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::try_join_all;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use kit::block_list::BLOCK_KIND;
use kit::{Address, DataSubject, invalid_page_token, not_allowed};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use serde_json::{Value, json};

use crate::history::PAGE;
use crate::privacy::matches::{CONCURRENT_MATCHES, Matches};
use crate::stored::Profile;
use crate::{Customers, v1};

/// The exported kind of a file.
const FILE_KIND: &str = "attachment";
/// The identities whose conversations one page reads.
const IDENTITIES_PER_PAGE: usize = 4;

kit::declare_handlers!(|service: &Arc<Customers>, request, call| {
    v1::ExportCustomerRequest => Box::pin(export(service, request, call)).await,
});

/// Exported values by kind.
type Records = BTreeMap<&'static str, Vec<Value>>;

fn profile_json(profile: &Profile) -> Value {
    let details = profile.details();
    let identities = profile.members.iter();
    let identities =
        identities.map(|own| json!({ "account": own.account, "address": own.address }));
    json!({
        "customerId": profile.id, "name": details.name, "language": details.language,
        "region": details.region, "timeZone": details.time_zone, "level": details.level,
        "tags": details.tags, "fields": details.fields, "externalId": details.external_id,
        "identities": Vec::from_iter(identities),
    })
}

/// Moves the records of `kinds` out of `records`, together with the files that they name. Returns
/// them, and the IDs of the messages that they name.
fn set_apart(records: &mut Records, kinds: &[&str]) -> (Records, Vec<String>) {
    let mut internal =
        Records::from_iter(kinds.iter().filter_map(|kind| records.remove_entry(*kind)));
    let named = |field: &str| {
        let values = internal.values().flatten().map(|value| &value[field]);
        let ids = values.flat_map(|value| value.as_array().map_or(vec![value], Vec::from_iter));
        let ids = ids.filter_map(Value::as_str).filter(|id| !id.is_empty());
        BTreeSet::from_iter(ids.map(str::to_owned))
    };
    let file_ids = named("fileIds");
    let message_ids = named("messageId");

    if let Some(files) = records.get_mut(FILE_KIND) {
        let is_internal =
            |file: &mut Value| file["id"].as_str().is_some_and(|id| file_ids.contains(id));
        internal.insert(FILE_KIND, files.extract_if(.., is_internal).collect());
    }
    (internal, Vec::from_iter(message_ids))
}

impl Customers {
    /// Asks all services at once.
    async fn export_from_services(
        &self,
        subject: &DataSubject,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let services = self.personal_data();
        let mut exports = Vec::new();
        for service in &services {
            exports.push(service.export(subject));
        }
        let found = try_join_all(exports).await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns true if an identity has a conversation or a record. The block of an address does not
    /// count, because it applies on every account.
    pub(crate) async fn has_data(&self, identity: Address) -> Result<bool, Refusal> {
        let (subject, _) = self.subject(identity).await?;
        if !subject.conversation_ids.is_empty() {
            return Ok(true);
        }
        let exported = self.export_from_services(&subject).await?;
        Ok(exported.iter().any(|(kind, _)| *kind != BLOCK_KIND))
    }

    /// Returns the records of the other services, and the profiles other than the first.
    async fn records(
        &self,
        profiles: &[&Profile],
        identities: &[Address],
    ) -> Result<Records, Refusal> {
        let mut records = Records::new();
        for profile in profiles.iter().skip(1) {
            records.entry("profile").or_default().push(profile_json(profile));
        }
        for merged in profiles.iter().flat_map(|profile| &profile.merged) {
            let found = self.read(&merged.id).await?.map(|found| profile_json(&found.value));
            records.entry("merged_profile").or_default().extend(found);
        }

        let mut exports = Vec::new();
        for identity in identities {
            exports.push(async move {
                let (subject, _) = self.subject(identity.clone()).await?;
                self.export_from_services(&subject).await
            });
        }
        let exported: Vec<_> =
            stream::iter(exports).buffered(CONCURRENT_MATCHES).try_collect().await?;
        for (kind, value) in exported.into_iter().flatten() {
            records.entry(kind).or_default().push(value);
        }
        records.entry(BLOCK_KIND).and_modify(Vec::dedup);
        Ok(records)
    }

    /// Refuses a customer who has merely claimed an identity, and so must not receive its owner's data.
    fn check_no_claims(&self, matches: &Matches) -> Result<(), Refusal> {
        match self.claims_in(matches).first() {
            Some(claimed) => Err(not_allowed(format!(
                "the identity on {} may be another person's; verify or remove it before the export",
                claimed.account
            ))),
            None => Ok(()),
        }
    }

    /// Adds a page of conversations to a response. Its token is the number of an identity, and the
    /// token of that identity's list.
    async fn add_conversations(
        &self,
        identities: &[Address],
        request: &v1::ExportCustomerRequest,
        response: &mut v1::ExportCustomerResponse,
    ) -> Result<(), Refusal> {
        let (first, mut token) = match request.page_token.as_str() {
            // A request that is named by its ticket has no identity.
            "" if identities.is_empty() => return Ok(()),
            "" => ("0", ""),
            token => token.split_once(':').unwrap_or_default(),
        };
        let first = first.parse().ok().filter(|first| *first < identities.len());
        let first = first.ok_or_else(invalid_page_token)?;

        let size = PAGE.size(request.page_size);
        for (number, identity) in identities.iter().enumerate().skip(first) {
            let room = size.saturating_sub(response.conversations.len());
            // Each identity takes round trips, so a page has only a few of them.
            if room == 0 || number == first + IDENTITIES_PER_PAGE {
                response.next_page_token = format!("{number}:");
                break;
            }
            let (conversations, next) = self.list_page(identity, token, room as u32).await?;
            response.conversations.extend(conversations);
            if !next.is_empty() {
                response.next_page_token = format!("{number}:{next}");
                break;
            }
            token = "";
        }
        Ok(())
    }
}

async fn export(
    service: &Customers,
    request: &v1::ExportCustomerRequest,
    call: &ForwardCall,
) -> Result<v1::ExportCustomerResponse, Refusal> {
    let target = service.target(&request.customer_id, request.identity.as_ref()).await?;
    let matches = service.chosen_matches(&target, &request.match_ids, call).await?;
    service.check_no_claims(&matches)?;

    let profiles = matches.all.iter().filter_map(|found| found.profile.as_ref());
    let profiles = Vec::from_iter(profiles.map(|profile| &profile.value));
    let mut seen = BTreeSet::new();
    let mut identities =
        Vec::from_iter(matches.all.iter().flat_map(|found| service.spellings_in(found)));
    identities.retain(|identity| seen.insert(identity.clone()));

    let customer = profiles.first().map(|profile| profile.to_api());
    let mut response = v1::ExportCustomerResponse { customer, ..Default::default() };
    service.add_conversations(&identities, request, &mut response).await?;
    if request.page_token.is_empty() {
        let mut records = service.records(&profiles, &identities).await?;
        for found in &matches.requests {
            response.conversations.extend(service.conversations_in(&found.request).await?);
            for (kind, value) in service.export_request(&found.request).await? {
                records.entry(kind).or_default().push(value);
            }
        }

        let services = service.personal_data();
        let kinds =
            Vec::from_iter(services.iter().flat_map(|other| other.internal_kinds()).copied());
        let (internal, message_ids) = set_apart(&mut records, &kinds);
        response.records_json = json!(records).to_string();
        response.internal_records_json = json!(internal).to_string();
        response.internal_message_ids = message_ids;
    }
    Ok(response)
}
