//! Fuzzes text formats and connection preambles: the routing configuration, node configuration,
//! identity file, IDs and tokens.
//!
//! Parsed values must round-trip. Requests that contain these values are fuzzed in `api_calls`.

use std::fmt::{Debug, Display};
use std::path::Path;
use std::str::FromStr;

use api::edge::merge_pages;
use platform::config::{Config, ConfigSources, LayeredConfig};
use platform::memory::MemoryDisk;
use platform::trace::{TraceContext, TraceParent};
use platform::{BoxConn, ConnPurpose, PREAMBLE_BYTES};
use proto_api::v1::SearchArchiveRequest;
use storage::archive::PageToken;
use storage::{DataDir, NodeIdentity};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use types::ids::{CellId, ConversationId, OfferId, QueueId, RequestId};

use crate::sandbox::{block_on, env, write_file};
use crate::storage::checksums;

/// Fuzzes a routing configuration in TOML.
pub fn routing_config(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    let lines = text.lines().count() as u32 + 1;
    match codec::routing_toml::parse_unchecked(text) {
        Ok(config) => {
            let stored = codec::routing_config::encode_routing_config(&config);
            assert_eq!(codec::routing_config::decode_routing_config(&stored).as_ref(), Ok(&config));
            let rendered = codec::routing_toml::render(&config);
            let again = codec::routing_toml::parse_unchecked(&rendered);
            assert_eq!(again.as_ref(), Ok(&config), "{rendered}");
            assert!(codec::routing_toml::differences(Some(&config), &config).is_empty());
        }
        Err(faults) => {
            assert!(!faults.is_empty(), "a failure must report at least one error");
            assert!(faults.iter().all(|fault| (1..=lines).contains(&fault.line)));
        }
    }
    let validated = codec::routing_toml::parse(text);
    if let Err(faults) = &validated {
        assert!(faults.iter().all(|fault| (1..=lines).contains(&fault.line)));
    }
    // The node's parser also validates hours, time zones, patterns and phrases.
    match cell::requests::config_diff::parse(text) {
        Ok(config) => assert_eq!(
            validated.as_ref(),
            Ok(&config),
            "the node's validation must be at least as strict"
        ),
        Err(faults) => assert!(faults.iter().all(|fault| fault.line <= lines)),
    }
}

/// Fuzzes the node configuration. The input is NUL-separated: the file, then environment variables
/// and flags as `NAME=VALUE`. Names that contain a dot are flags.
pub fn config(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    let mut parts = text.split('\0');
    let mut sources = ConfigSources {
        file: parts.next().map(|file| ("antiphon.toml".to_owned(), file.to_owned())),
        ..ConfigSources::default()
    };
    for (name, value) in parts.filter_map(|part| part.split_once('=')) {
        let layer = if name.contains('.') { &mut sources.flags } else { &mut sources.env };
        layer.push((name.to_owned(), value.to_owned()));
    }
    match LayeredConfig::load(&sources) {
        Ok(layered) => {
            // Problems such as a missing site name only matter when a node starts, so they are
            // ignored here.
            drop(layered.config.problems());
            assert!(layered.changes(&layered.config).is_empty());
            assert_eq!(
                layered.values().len(),
                LayeredConfig::from_program(Config::default()).values().len()
            );
        }
        Err(faults) => assert!(!faults.is_empty(), "a failure must report at least one error"),
    }
}

/// Fuzzes the identity file of a data directory. Its checksum is repaired if the first byte is odd.
pub fn identity(data: &[u8]) {
    let Some((mode, text)) = data.split_first() else {
        return;
    };
    let mut text = text.to_vec();
    if mode % 2 == 1 {
        checksums::identity(&mut text);
    }
    let dir = Path::new("/node");
    block_on(async {
        let disk = MemoryDisk::default();
        write_file(&disk, &dir.join("identity"), &text).await;
        let Ok(mut opened) = DataDir::open(&env(&disk), dir).await else {
            return;
        };
        let found = opened.identity().cloned().expect("the identity file exists");
        let claimed = opened.claim(found).await;
        assert!(claimed.is_ok(), "a directory must accept its own identity: {claimed:?}");
    });
}

/// Asserts that a parsed value displays as exactly the original text.
fn assert_displays_verbatim<T: FromStr<Err: Debug> + Display>(text: &str) {
    if let Ok(id) = text.parse::<T>() {
        assert_eq!(id.to_string(), text);
    }
}

/// Asserts that a parsed value's canonical form parses to the same value.
fn assert_round_trip<T: FromStr<Err: Debug + PartialEq> + Display + PartialEq + Debug>(text: &str) {
    if let Ok(id) = text.parse::<T>() {
        assert_eq!(id.to_string().parse::<T>().as_ref(), Ok(&id));
    }
}

/// Fuzzes the IDs, page tokens and trace parents that requests contain.
pub fn tokens(data: &[u8]) {
    if let Some(token) = PageToken::from_bytes(data) {
        assert_eq!(token.to_bytes(), data);
    }
    let Ok(text) = std::str::from_utf8(data) else {
        return;
    };
    assert_round_trip::<ConversationId>(text);
    assert_round_trip::<OfferId>(text);
    assert_displays_verbatim::<QueueId>(text);
    if let Ok(id) = RequestId::new(text) {
        assert_eq!(id.to_string(), text);
        assert!(id.tag() > 0);
    }
    drop((
        ports::requests::validate::request_id(text),
        ports::requests::validate::conversation(text),
        ports::requests::validate::offer(text),
    ));
    if let Ok(Some(cursor)) = cell::handlers::PageCursor::parse(text) {
        assert_eq!(cell::handlers::PageCursor::parse(&cursor.token()), Ok(Some(cursor)));
    }
    let cells = [1, 2, u32::MAX].map(CellId);
    if let Ok(cursors) = merge_pages::cell_cursors(&cells, 2, text) {
        assert!(cursors.keys().all(|source| cells.contains(&source.cell)));
        assert_eq!(
            merge_pages::cell_cursors(&cells, 2, &merge_pages::token(&cursors)),
            Ok(cursors)
        );
    }
    let search =
        SearchArchiveRequest { page_token: text.to_owned(), ..SearchArchiveRequest::default() };
    if let Ok(query) = cell::handlers::archive_query(&search) {
        assert_eq!(query.after.is_none(), text.is_empty());
    }
    if let Ok(TraceParent::Sampled(trace)) = text.parse() {
        assert_eq!(TraceContext::parse_sampled(&trace.to_string()), Some(trace));
    }
}

/// Fuzzes the preamble of a connection between nodes.
pub fn connection_head(data: &[u8]) {
    block_on(async {
        let (mut far, near) = tokio::io::duplex(data.len().max(1));
        far.write_all(data).await.expect("the pipe fits the whole input");
        drop(far);
        let mut conn: BoxConn = Box::new(near);
        if let Ok(purpose) = ConnPurpose::read_from(&mut conn).await {
            assert!(
                data.len() >= PREAMBLE_BYTES,
                "{purpose:?} was accepted from a truncated preamble"
            );
            let mut rest = Vec::new();
            let read = conn.read_to_end(&mut rest).await;
            assert!(read.is_ok());
            assert_eq!(rest, data[PREAMBLE_BYTES..], "bytes after the preamble must remain unread");
        }
    });
}

/// A routing configuration fragment with the fields that have their own syntax: hours, keywords and
/// patterns.
const HOURS_AND_KEYWORDS: &str = r#"
[hours.early]
time_zone = "Europe/Berlin"
open = ["mon-fri 08:00-12:00, 13:00-17:00", "sat 22:00-06:00", "2026-12-24..2026-12-26 closed"]

[intent.refund]
phrases = ["I want my money back", "怎么退款"]

[intent.order]
phrases = ["where is my order", "track a parcel"]

[[intake]]
keywords = ["refund*", "退款"]
pattern = 'order +[0-9]+'
intents = ["refund", "order"]
recent = { count = 2, within = "7d", topic = "refund" }
queue = "desk"
"#;

/// Returns the sample routing configuration, whole and by section, plus the features that it does
/// not use.
pub fn routing_config_seeds() -> Vec<Vec<u8>> {
    let sections = codec::routing_toml::SAMPLE.split("\n\n");
    let all = sections.chain([codec::routing_toml::SAMPLE, HOURS_AND_KEYWORDS]);
    all.map(|part| part.as_bytes().to_vec()).collect()
}

/// Returns the default configuration file, a small file, and the small file with variables and
/// flags.
pub fn config_seeds() -> Vec<Vec<u8>> {
    let small = "[site]\nname = \"fra\"\n[log]\nlevel = \"info,raft=debug\"\n[telemetry]\nsample_ratio = 0.01\n";
    let layers = "ANTIPHON_SITE_NAME=sha\0ANTIPHON_CLUSTER_JOIN=a:1,b:2\0limits.connections=7\0listen.admin=";
    vec![
        Config::default_toml().into_bytes(),
        small.as_bytes().to_vec(),
        format!("{small}\0{layers}").into_bytes(),
    ]
}

/// Returns an identity file written by `storage`.
pub fn identity_seeds() -> Vec<Vec<u8>> {
    let dir = Path::new("/node");
    let text = block_on(async {
        let disk = MemoryDisk::default();
        let mut opened = DataDir::open(&env(&disk), dir).await.ok()?;
        let identity = NodeIdentity {
            cluster_id: "6f1c2d3e-0000-4abc-8def-0123456789ab".to_owned(),
            node_id: 2,
            node_name: "fra-n1".to_owned(),
            site: "fra".to_owned(),
            region: "eu".to_owned(),
            profile: "lan".to_owned(),
        };
        opened.claim(identity).await.ok()?;
        disk.content(&dir.join("identity"))
    });
    let text = text.expect("writing an identity to an in-memory disk cannot fail");
    vec![[&[1], &text[..]].concat()]
}

/// Returns one ID or token of each kind.
pub fn token_seeds() -> Vec<Vec<u8>> {
    let texts = [
        "c1-1234",
        "o1-1-42",
        "6f1c2d3e-0000-4abc-8def-0123456789ab",
        "1.ffffffffffffffff.11",
        "1:1.ff.11,2:",
        "000001a0ffffffff00000000000000070000002a",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        "客服 team.3",
    ];
    texts.map(|text| text.as_bytes().to_vec()).to_vec()
}

/// Returns both valid preambles (the first bytes of a connection between nodes), and HTTP requests
/// that may reach the peer port by mistake.
pub fn preamble_seeds() -> Vec<Vec<u8>> {
    vec![
        b"antiphon\0\0\0\x01\0\0\0\x01rest".to_vec(),
        b"antiphon\0\0\0\x01\0\0\0\x02".to_vec(),
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        b"GET /metrics HTTP/1.1\r\n\r\n".to_vec(),
    ]
}
