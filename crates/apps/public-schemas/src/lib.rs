//! The list of all public API packages, for code that has no running node to ask.
//!
//! The CLI's JSON output, the API reference and the test of the access rules read it.

use proto_api::rpc::Schema;

/// Every public package, in the order of the API reference. The CLI searches them in this order for
/// a message name that has no package.
pub static SCHEMAS: &[&Schema] = &[
    &proto_api::v1::SCHEMA,
    &auth::v1::SCHEMA,
    &cluster_keys::v1::SCHEMA,
    &addresses::v1::SCHEMA,
    &backup::v1::SCHEMA,
    &retention::v1::SCHEMA,
    &audit::v1::SCHEMA,
    &webhooks::v1::SCHEMA,
    &wallboard::v1::SCHEMA,
    &incidents::v1::SCHEMA,
    &team_chat::v1::SCHEMA,
    &desk::v1::SCHEMA,
    &attachments::v1::SCHEMA,
    &customers::v1::SCHEMA,
    &widget::v1::SCHEMA,
    &channels::v1::SCHEMA,
    &channel_simulator::v1::SCHEMA,
    &hotline::v1::SCHEMA,
    &callbacks::v1::SCHEMA,
    &voice::v1::SCHEMA,
    &tickets::v1::SCHEMA,
    &knowledge::v1::SCHEMA,
    &bots::v1::SCHEMA,
    &assist::v1::SCHEMA,
    &reporting::v1::SCHEMA,
    &forecasting::v1::SCHEMA,
    &customer_regions::v1::SCHEMA,
    &workforce::v1::SCHEMA,
    &quality::v1::SCHEMA,
    &coaching::v1::SCHEMA,
    &surveys::v1::SCHEMA,
    &migration::v1::SCHEMA,
    &web_console::v1::SCHEMA,
];
