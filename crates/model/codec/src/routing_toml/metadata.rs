//! Describes validation errors as data, so that a form can explain them in the reader's language.
//!
//! The reasons are part of the API, and are listed at `ValidationError` in `cluster.proto`.

use topology::{PathSegment, RoutingKeyPath, ValidationProblem};

/// Returns the keys and array indexes of a path.
pub(super) fn path(path: &RoutingKeyPath) -> Vec<String> {
    let text = |segment: &PathSegment| match segment {
        PathSegment::Key(key) => Some(key.clone()),
        PathSegment::Index(index) => Some(index.to_string()),
        PathSegment::Byte(_) => None,
    };
    path.0.iter().filter_map(text).collect()
}

/// Returns the reason and its values, or nothing for a problem that forms do not explain.
pub(super) fn describe(problem: &ValidationProblem) -> Vec<(&'static str, String)> {
    use ValidationProblem as P;
    let bounds =
        |least: &u64, most: &u64| vec![("least", least.to_string()), ("most", most.to_string())];
    let (reason, mut values) = match problem {
        P::Unknown { .. } | P::NoFallback => ("unknownName", Vec::new()),
        P::OutOfRange { least, most, .. } => ("outOfRange", bounds(least, most)),
        P::TimerOutOfRange { least_ms, most_ms, .. } => ("timerRange", bounds(least_ms, most_ms)),
        P::TimerOrder { earlier, .. } => ("timerOrder", vec![("earlier", (*earlier).to_owned())]),
        P::TextLength { bytes, most, .. } if bytes > most => ("tooLong", Vec::new()),
        P::PrivateQueueRemoved { .. } => ("privateQueue", Vec::new()),
        P::SiteHasNodes { .. } => ("siteHasNodes", Vec::new()),
        P::NoCatchAll { .. } => ("noCatchAll", Vec::new()),
        P::NoEligibleAgent { .. } => ("noEligibleAgent", Vec::new()),
        P::ChannelBeyondCapacity { .. } | P::CapacityTooSmall { .. } => ("noCapacity", Vec::new()),
        P::RuleUnreachable { by } => ("unreachable", vec![("by", by.to_string())]),
        P::BoostNotAllowed { .. } | P::BoostAllowedNowhere => ("noBoost", Vec::new()),
        _ => return Vec::new(),
    };
    values.push(("reason", reason.to_owned()));
    values
}
