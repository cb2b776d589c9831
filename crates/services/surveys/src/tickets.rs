//! The part of `antiphon.tickets.v1` that this service calls. Services do not depend on each other's
//! crates, so these messages repeat the field numbers of that package.

use proto_api::rpc::Rpc;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct GetTicketRequest {
    #[prost(string, tag = "1")]
    pub(crate) ticket_id: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TicketResponse {
    #[prost(message, optional, tag = "1")]
    pub(crate) ticket: Option<Ticket>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Ticket {
    #[prost(string, tag = "2")]
    pub(crate) account: String,
    #[prost(string, tag = "3")]
    pub(crate) customer: String,
    #[prost(string, tag = "4")]
    pub(crate) language: String,
    #[prost(string, tag = "6")]
    pub(crate) assignee: String,
    #[prost(string, tag = "7")]
    pub(crate) customer_name: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct UpdateTicketRequest {
    #[prost(string, tag = "1")]
    pub(crate) request_id: String,
    #[prost(string, tag = "2")]
    pub(crate) ticket_id: String,
    #[prost(message, optional, tag = "5")]
    pub(crate) comment: Option<InternalComment>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct InternalComment {
    #[prost(string, tag = "1")]
    pub(crate) text: String,
}

impl Rpc for GetTicketRequest {
    type Response = TicketResponse;
    const PATH: &'static str = "/antiphon.tickets.v1.TicketService/GetTicket";
    const READ_ONLY: bool = true;
}

impl Rpc for UpdateTicketRequest {
    type Response = TicketResponse;
    const PATH: &'static str = "/antiphon.tickets.v1.TicketService/UpdateTicket";
}
