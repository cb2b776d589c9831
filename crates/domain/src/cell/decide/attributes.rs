//! Customer attributes sent by clients: validation against the routing configuration, and matching
//! against intake rules.
//!
//! Invariant: an attribute name or value that the active routing configuration does not declare
//! never blocks a customer. The conversation starts without it, and a routing decision records
//! that. Attributes are declared in the routing configuration, and routing by the first message is
//! in `intake`.

use super::check_length;
use super::intake::is_tagged;
use crate::cell::command::Open;
use crate::cell::conversation::Conversation;
use crate::cell::draft::Draft;
use crate::cell::receipts::{Found, Order};
use crate::cell::refusal::Refusal;
use crate::cell::transcript::Author;
use crate::expression::Subject;
use crate::ids::{AttributeId, LanguageId, NAME_BYTES_MAX};
use crate::plan::{
    ATTRIBUTES_MAX, AccountPlan, AttributePlan, ContactAttribute, CustomerAttribute, FloorPlan,
    WordRule,
};

/// Maximum number of unknown attributes listed in one routing decision. Together with their values
/// they fit in its 1 KiB reason.
const NAMED_MAX: usize = 3;

/// Refuses an `Open` command with too many attributes or an attribute value that is too long.
pub(super) fn check(open: &Open) -> Result<(), Refusal> {
    check_length("attributes", open.attributes.len(), ATTRIBUTES_MAX)?;
    for said in &open.attributes {
        check_length("attributes", said.value.len(), NAME_BYTES_MAX)?;
    }
    Ok(())
}

/// Records a routing decision that lists the attributes the active routing configuration does not
/// declare, which suggests that the client targets another version.
///
/// This happens at most once per conversation, because a client sends the same attributes with
/// every `Open`.
pub(super) fn note_unknown(draft: &mut Draft<'_>, conversation: &Conversation, open: &Open) {
    let state = draft.state;
    let Some(plan) = state.plan() else {
        return;
    };
    let unknown = open.attributes.iter();
    let unknown = unknown.filter(|said| plan.check_attribute(said).is_err());
    let unknown: Vec<String> = unknown
        .map(|said| format!("{} = {}", said.name, said.value))
        .collect();
    let mut receipts = conversation.receipts.iter();
    if unknown.is_empty() || receipts.any(|receipt| receipt.found == Found::WithoutUnknown) {
        return;
    }
    let more = match unknown.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let named: Vec<String> = unknown.into_iter().take(NAMED_MAX).collect();
    let noted = Order {
        by: Author::Machine,
        why: format!("{}{more}", named.join(", ")).into(),
        to: None,
    };
    draft.decided(conversation, Found::WithoutUnknown, None, Box::new(noted));
}

/// Returns the attributes to store on a conversation: those that the routing configuration
/// declares. Names share the configuration's allocation.
pub(super) fn kept(plan: &FloorPlan, open: &Open) -> Box<[CustomerAttribute]> {
    let said = open.attributes.iter();
    let said = said.filter(|said| plan.check_attribute(said).is_ok());
    said.map(|said| {
        let known = plan.attributes.get_key_value(&said.name);
        CustomerAttribute {
            name: known.map_or(&said.name, |(name, _)| name).clone(),
            value: said.value.clone(),
        }
    })
    .collect()
}

/// Merges stored attributes with those of a later `Open` command. For each name, the newer values
/// replace the older ones.
pub(super) fn joined(
    plan: &FloorPlan,
    known: &[CustomerAttribute],
    open: &Open,
) -> Box<[CustomerAttribute]> {
    let said = kept(plan, open);
    let still = known.iter();
    let still = still.filter(|known| said.iter().all(|said| said.name != known.name));
    let room = ATTRIBUTES_MAX.saturating_sub(said.len());
    still.take(room).chain(said.iter()).cloned().collect()
}

/// Returns true if every attribute that the intake rule requires has one of the accepted values,
/// and the rule's condition is true.
pub(super) fn suit(
    plan: &FloorPlan,
    (account, open): (&AccountPlan, &Open),
    asked: &WordRule,
) -> bool {
    let is_known = |(name, values): (&String, &Vec<String>)| {
        let one_of = |known: &str| values.iter().any(|value| value == known);
        match name.as_str() {
            "region" => one_of(account.site.as_str()),
            "site" => one_of(open.site.as_str()),
            name => open.attributes.iter().any(|said| {
                let declared = plan.attributes.get(&said.name);
                let fits = |declared: &AttributePlan| {
                    let mut values = values.iter();
                    values.any(|value| declared.fits(&said.value, value))
                };
                said.name.as_str() == name && declared.is_some_and(fits)
            }),
        }
    };
    let contact = Contact {
        plan,
        account,
        open,
    };
    let condition = asked.condition.as_ref();
    asked.attributes.iter().all(is_known) && condition.is_none_or(|asked| asked.holds(&contact))
}

/// A new conversation, as input for evaluating intake conditions.
struct Contact<'a> {
    plan: &'a FloorPlan,
    account: &'a AccountPlan,
    open: &'a Open,
}

impl Contact<'_> {
    /// Returns the values that the client sent for an attribute, skipping those that the routing
    /// configuration does not allow.
    fn known(&self, name: &AttributeId) -> impl Iterator<Item = &str> {
        let said = self.open.attributes.iter();
        let said = said.filter(move |said| said.name == *name);
        let known = said.filter(move |said| self.plan.check_attribute(said).is_ok());
        known.map(|said| &*said.value)
    }
}

impl Subject<ContactAttribute> for Contact<'_> {
    fn number(&self, attribute: &ContactAttribute) -> u64 {
        let ContactAttribute::Number(name) = attribute else {
            return 0;
        };
        let numbers = self
            .known(name)
            .filter_map(|value| value.parse::<u64>().ok());
        numbers.max().unwrap_or(0)
    }

    fn text(&self, attribute: &ContactAttribute) -> &str {
        match attribute {
            ContactAttribute::Language => {
                let tag = self.open.language.as_ref().map_or("", LanguageId::as_str);
                let known = self.plan.languages.keys().map(LanguageId::as_str);
                let known = known.filter(|known| is_tagged(tag, known));
                known.max_by_key(|known| known.len()).unwrap_or("")
            }
            ContactAttribute::Channel => self.account.channel.as_str(),
            ContactAttribute::Region => self.account.site.as_str(),
            ContactAttribute::Site => self.open.site.as_str(),
            _ => "",
        }
    }

    fn has(&self, attribute: &ContactAttribute, text: &str) -> bool {
        match attribute {
            ContactAttribute::Topics => self.open.topics.iter().any(|topic| topic == text),
            ContactAttribute::Customer(name) => self.known(name).any(|value| value == text),
            _ => false,
        }
    }
}
