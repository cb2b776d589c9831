//! The list of all public API packages, for code that has no running node to ask.
//!
//! The CLI's JSON output, the API reference and the test of the access rules read it.

use proto_api::rpc::Schema;

/// Every public package, in the order of the API reference. The CLI searches them in this order for
/// a message name that has no package.
pub static SCHEMAS: &[&Schema] = &[
    &proto_api::v1::SCHEMA,
    &auth::v1::SCHEMA,
    &admin::cluster_keys::v1::SCHEMA,
    &admin::addresses::v1::SCHEMA,
    &admin::backup::v1::SCHEMA,
    &admin::retention::v1::SCHEMA,
    &admin::audit::v1::SCHEMA,
    &admin::webhooks::v1::SCHEMA,
    &reports::wallboard::v1::SCHEMA,
    &contact::incidents::v1::SCHEMA,
    &workforce::team_chat::v1::SCHEMA,
    &tickets::desk::v1::SCHEMA,
    &files::v1::SCHEMA,
    &customers::v1::SCHEMA,
    &contact::widget::v1::SCHEMA,
    &channels::v1::SCHEMA,
    &channel_simulator::v1::SCHEMA,
    &voice::hotline::v1::SCHEMA,
    &contact::callbacks::v1::SCHEMA,
    &voice::v1::SCHEMA,
    &tickets::v1::SCHEMA,
    &self_service::knowledge::v1::SCHEMA,
    &self_service::bots::v1::SCHEMA,
    &self_service::assist::v1::SCHEMA,
    &reports::reporting::v1::SCHEMA,
    &workforce::forecasting::v1::SCHEMA,
    &reports::regions::v1::SCHEMA,
    &workforce::schedules::v1::SCHEMA,
    &workforce::quality::v1::SCHEMA,
    &workforce::coaching::v1::SCHEMA,
    &contact::surveys::v1::SCHEMA,
    &migration::v1::SCHEMA,
    &web_console::v1::SCHEMA,
];
