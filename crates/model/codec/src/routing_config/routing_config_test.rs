//! Tests for the binary form of the routing configuration.

use proptest::prelude::*;
use topology::ValidationProblem;

use super::{
    ROUTING_CONFIG_BYTES_MAX, decode_routing_config, encode_routing_config, validate_routing_config,
};
use crate::error::CodecError;
use crate::samples::{empty_routing_config, routing_configs};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn routing_config_round_trips(config in routing_configs()) {
        prop_assert_eq!(decode_routing_config(&encode_routing_config(&config)), Ok(config));
    }

    #[test]
    fn decoding_corrupt_config_does_not_panic(config in routing_configs(), at in any::<prop::sample::Index>(), bit in 0_u8..8) {
        let mut bytes = encode_routing_config(&config);
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        let _ = decode_routing_config(&bytes);
        let _ = decode_routing_config(&bytes[..at]);
    }
}

#[test]
fn newer_config_format_is_rejected() {
    // Field 1 (the format version) with the varint value 2.
    assert_eq!(
        decode_routing_config(&[8, 2]),
        Err(CodecError::NewerFormat { found: 2, supported: 1 })
    );
    assert_eq!(decode_routing_config(&[]), Err(CodecError::NoFormat));
}

#[test]
fn config_above_the_size_limit_is_invalid() {
    let mut config = empty_routing_config();
    for n in 0..ROUTING_CONFIG_BYTES_MAX / 4_096 {
        config.skills.insert(format!("s{n}").parse().expect("well formed"), "x".repeat(4_096));
    }
    let problems: Vec<_> =
        validate_routing_config(&config).into_iter().map(|error| error.problem).collect();
    assert!(matches!(
        problems[..],
        [ValidationProblem::TooLarge { limit: ROUTING_CONFIG_BYTES_MAX, .. }]
    ));
}
