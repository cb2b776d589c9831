//! Converts priorities between the API and the ACD, which have the same scale.

use proto_api::v1 as api;
use types::routing_config::Priority;

/// Returns the ACD's priority, or `None` if the message specifies none.
pub(crate) fn priority_from_api(priority: api::Priority) -> Option<Priority> {
    match priority {
        api::Priority::Unspecified => None,
        api::Priority::Low => Some(Priority::Low),
        api::Priority::Normal => Some(Priority::Normal),
        api::Priority::High => Some(Priority::High),
        api::Priority::Urgent => Some(Priority::Urgent),
    }
}

pub(crate) fn priority_to_api(priority: Priority) -> api::Priority {
    match priority {
        Priority::Low => api::Priority::Low,
        Priority::Normal => api::Priority::Normal,
        Priority::High => api::Priority::High,
        Priority::Urgent => api::Priority::Urgent,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn higher_priority_in_the_api_is_served_earlier() {
        let served = [Priority::Urgent, Priority::High, Priority::Normal, Priority::Low];
        assert!(served.is_sorted());
        let converted = served.map(priority_to_api);
        assert_eq!(converted.map(i32::from), [4, 3, 2, 1]);
        assert_eq!(converted.map(priority_from_api), served.map(Some));
    }
}
