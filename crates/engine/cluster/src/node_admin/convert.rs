//! Converts log levels, configuration changes and configuration errors to their API messages.
//!
//! The conversions cannot fail. Configuration values are formatted as TOML.

use platform::config::{ConfigError, KeyChange};
use platform::telemetry::log::LogHandles;
use proto_api::v1 as api;

use crate::forward::millis;

pub(super) fn level(node: &str, logs: &LogHandles) -> api::LogLevelView {
    let level = logs.levels.status();
    api::LogLevelView {
        node: node.to_owned(),
        filter: level.filter,
        configured: level.configured,
        reverts_in_ms: level.remaining.map(|left| millis(left).max(1)).unwrap_or_default(),
    }
}

pub(super) fn change(change: &KeyChange) -> api::ConfigChange {
    api::ConfigChange {
        key: change.key.clone(),
        old_value: change.old.clone(),
        new_value: change.new.clone(),
    }
}

pub(super) fn fault(fault: &ConfigError) -> api::ConfigValidationError {
    api::ConfigValidationError {
        location: fault.location.clone(),
        message: fault.message.clone(),
        suggestion: fault.suggestion.clone().unwrap_or_default(),
    }
}
