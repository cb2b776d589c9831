//! Tests of the check that every RPC has a handler.

use proto_api::v1::{GetLayoutRequest, GetLayoutResponse, SCHEMA};

use crate::Registry;

crate::declare_handlers!(|service: &(), request, call| {
    GetLayoutRequest => Ok(GetLayoutResponse::default()),
});

#[test]
#[should_panic(expected = "has no handler")]
fn schema_with_an_unhandled_rpc_is_refused() {
    Registry::default().serve(&SCHEMA, &[declare], ());
}
