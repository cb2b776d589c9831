//! The requests that change several tickets, and how they are split and their responses joined.

use prost::Message as _;
use proto_api::rpc::Rpc;

use crate::v1::{self, BulkFailure};

/// A request in which each ticket succeeds or fails on its own.
pub trait BulkRequest: Rpc {
    /// The name of the field that lists the tickets.
    const FIELD: &'static str;

    /// Returns the IDs of the tickets, as the client has written them.
    fn ticket_ids(&self) -> Vec<&String>;

    /// Returns the same request for some of its tickets.
    #[must_use]
    fn only(&self, ticket_ids: &[&String]) -> Self;

    /// Adds the response for other tickets to `total`.
    fn join(total: &mut Self::Response, part: Self::Response);

    /// Returns the tickets that a response reports as failed.
    fn failures(response: &mut Self::Response) -> &mut Vec<BulkFailure>;
}

/// Implements [`BulkRequest`]. `counts` are the numbers in the response, and its other fields are lists.
macro_rules! bulk_request {
    ($request:ty, $field:ident $(.$id:ident)?, counts: [$($count:ident),*]) => {
        impl BulkRequest for $request {
            const FIELD: &'static str = stringify!($field);

            fn ticket_ids(&self) -> Vec<&String> {
                let mut ids = Vec::new();
                for target in &self.$field {
                    ids.push(&(*target)$(.$id)?);
                }
                ids
            }

            fn only(&self, ticket_ids: &[&String]) -> Self {
                let mut part = self.clone();
                part.$field.retain(|target| ticket_ids.contains(&&(*target)$(.$id)?));
                part
            }

            fn join(total: &mut Self::Response, part: Self::Response) {
                $(let $count = total.$count + part.$count;)*
                // A message that was just encoded always decodes. Merging appends to the lists.
                total.merge(part.encode_to_vec().as_slice()).ok();
                $(total.$count = $count;)*
            }

            fn failures(response: &mut Self::Response) -> &mut Vec<BulkFailure> {
                &mut response.failures
            }
        }
    };
}

bulk_request!(v1::ApplyMacroRequest, tickets.ticket_id, counts: []);
bulk_request!(v1::BulkUpdateTicketsRequest, tickets.ticket_id, counts: [updated]);
bulk_request!(v1::MarkAsSpamRequest, ticket_ids, counts: [marked, blocked]);
bulk_request!(v1::RestoreFromSpamRequest, ticket_ids, counts: [restored, still_blocked]);
bulk_request!(v1::UndoStatusChangeRequest, ticket_ids, counts: []);
