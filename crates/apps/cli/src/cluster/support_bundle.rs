//! `antiphon support-bundle`: collects diagnostics from the whole cluster into one file.
//!
//! It uses only the API, so it works from any machine. Anything that cannot be collected is listed
//! in the bundle with the reason. An existing file is never overwritten. Each node assembles its
//! own files and excludes conversation text and secrets.

mod tarball;

use std::path::{Path, PathBuf};

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::terminal::current_user;
use cli_services::support::{OutputFormat, json};
use client::api;
use futures::future::join_all;
use serde_json::{Value, json};

use self::tarball::{BundleFiles, file_sha256};
use crate::args::SupportBundleArgs;

/// A description of the bundle's contents, stored in `meta.json`.
const CONTENTS_DESCRIPTION: &str = "names of agents, queues, accounts, nodes and sites; addresses; configuration without secrets; \
 logs without conversation text";

pub async fn run(args: SupportBundleArgs) -> Result<Exit, CliError> {
    let SupportBundleArgs { file, conn } = args;
    let conn = CliConnection::from_args(&conn)?;
    let diagnostics = Diagnostics::collect(&conn).await?;
    let file = file.unwrap_or_else(|| diagnostics.default_file_name());
    let written = tarball::write(&file, &diagnostics.bundle()?)?;
    match conn.output {
        OutputFormat::Json => out!("{:#}\n", diagnostics.to_json(&file)),
        OutputFormat::Table => outln!("{}", file.display()),
    }
    eprintln!("wrote {written} files from {} nodes", diagnostics.node_reports.len());
    for missing in &diagnostics.missing {
        eprintln!("missing: {} ({})", missing.what, missing.why);
    }
    eprintln!("the bundle includes agent and queue names, but no conversation text or secrets");
    eprintln!("try: tar -tzf {}", file.display());
    Ok(if diagnostics.missing.is_empty() { Exit::Ok } else { Exit::Degraded })
}

/// An item that could not be collected.
struct MissingItem {
    what: String,
    why: String,
}

impl MissingItem {
    fn from_error(what: &str, error: &client::CallError) -> Self {
        Self { what: what.to_owned(), why: format!("{}: {}", error.reason_name(), error.message) }
    }
}

/// Returns the items that a node reported as missing from its files.
fn missing_from_node(
    report: &api::GetSupportBundleResponse,
) -> impl Iterator<Item = MissingItem> + '_ {
    report.missing.iter().map(|gap| MissingItem {
        what: format!("{} from node {}", gap.name, report.node),
        why: gap.reason.clone(),
    })
}

/// The diagnostics collected from the cluster.
struct Diagnostics {
    status: api::GetStatusResponse,
    routing_config: Option<api::GetRoutingConfigResponse>,
    history: Option<api::ListRoutingConfigsResponse>,
    node_reports: Vec<api::GetSupportBundleResponse>,
    missing: Vec<MissingItem>,
}

impl Diagnostics {
    /// Collects all diagnostics. Only a failed status request is an error. Other failures are
    /// recorded as missing items.
    async fn collect(conn: &CliConnection) -> Result<Self, CliError> {
        let operator = conn.client.operator();
        let status = operator.get_status(api::GetStatusRequest {}).await?;
        let requests = status.nodes.iter().map(|node| {
            let request = api::GetSupportBundleRequest { node: node.node.clone() };
            operator.get_support_bundle(request)
        });
        let (routing_config, history, responses) = tokio::join!(
            operator.get_routing_config(api::GetRoutingConfigRequest { version: 0 }),
            operator.list_routing_configs(api::ListRoutingConfigsRequest {}),
            join_all(requests),
        );
        let mut missing = Vec::new();
        let routing_config = routing_config
            .map_err(|error| missing.push(MissingItem::from_error("routing.toml", &error)));
        let routing_config = routing_config.ok();
        let history = history
            .map_err(|error| missing.push(MissingItem::from_error("routing-history.json", &error)));
        let history = history.ok();
        let mut node_reports = Vec::new();
        for (node, answer) in status.nodes.iter().zip(responses) {
            match answer {
                Ok(report) => {
                    missing.extend(missing_from_node(&report));
                    node_reports.push(report);
                }
                Err(error) => {
                    missing.push(MissingItem::from_error(&format!("node {}", node.node), &error));
                }
            }
        }
        Ok(Self { status, routing_config, history, node_reports, missing })
    }

    /// Returns the default file name. The cluster name is free text, so characters that are unsafe
    /// in a file name are removed.
    fn default_file_name(&self) -> PathBuf {
        let is_plain = |letter: &char| letter.is_ascii_alphanumeric() || "-_".contains(*letter);
        let cluster: String = self.status.cluster.chars().filter(is_plain).take(64).collect();
        let seconds = self.status.wall_ms / 1_000;
        PathBuf::from(format!("antiphon-support-{cluster}-{seconds}.tar.gz"))
    }

    fn bundle(&self) -> Result<BundleFiles, CliError> {
        let mut bundle = BundleFiles::default();
        bundle.add_json("meta.json", &self.meta());
        bundle.add_json("status.json", &json::to_value("GetStatusResponse", &self.status)?);
        if let Some(config) = &self.routing_config {
            bundle.add("routing.toml", config.toml.clone().into_bytes());
        }
        if let Some(history) = &self.history {
            let history = json::to_value("ListRoutingConfigsResponse", history)?;
            bundle.add_json("routing-history.json", &history);
        }
        for report in &self.node_reports {
            for file in &report.files {
                bundle.add_node_file(&report.node, &file.name, file.content.to_vec());
            }
        }
        Ok(bundle)
    }

    fn meta(&self) -> Value {
        let nodes: Vec<&str> =
            self.node_reports.iter().map(|report| report.node.as_str()).collect();
        json!({
            "format": 1,
            "program": env!("CARGO_PKG_VERSION"),
            "api": "antiphon.api.v1",
            "cluster": self.status.cluster,
            "clusterId": self.status.cluster_id,
            "answeredBy": self.status.answered_by,
            "wallMs": self.status.wall_ms,
            "createdBy": current_user(),
            "routingConfigVersion": self.routing_config.as_ref().map(|config| config.version),
            "nodes": nodes,
            "missing": self.missing(),
            "contents": CONTENTS_DESCRIPTION,
        })
    }

    fn missing(&self) -> Vec<Value> {
        let entry = |missing: &MissingItem| json!({"what": missing.what, "why": missing.why});
        self.missing.iter().map(entry).collect()
    }

    fn to_json(&self, file: &Path) -> Value {
        let nodes: Vec<&str> =
            self.node_reports.iter().map(|report| report.node.as_str()).collect();
        json!({
            "file": file.display().to_string(),
            "sha256": file_sha256(file).ok(),
            "nodes": nodes,
            "missing": self.missing(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn diagnostics() -> Diagnostics {
        let file = api::BundleFile { name: "log.txt".to_owned(), content: "a line\n".into() };
        Diagnostics {
            status: api::GetStatusResponse {
                cluster: "acme / support".to_owned(),
                wall_ms: 1_795_800_000_123,
                ..Default::default()
            },
            routing_config: None,
            history: None,
            node_reports: vec![api::GetSupportBundleResponse {
                node: "fra-n1".to_owned(),
                files: vec![file],
                missing: Vec::new(),
            }],
            missing: vec![MissingItem {
                what: "node iad-n1".to_owned(),
                why: "NODE_UNREACHABLE: node iad-n1 did not answer".to_owned(),
            }],
        }
    }

    #[test]
    fn default_file_name_omits_unsafe_characters() {
        let name = diagnostics().default_file_name();
        assert_eq!(name, Path::new("antiphon-support-acmesupport-1795800000.tar.gz"));
    }

    #[test]
    fn missing_node_item_includes_node_name() {
        let gap = api::MissingBundleFile {
            name: "metrics.txt".to_owned(),
            reason: "the port did not answer".to_owned(),
        };
        let report = api::GetSupportBundleResponse {
            node: "fra-n1".to_owned(),
            missing: vec![gap],
            ..Default::default()
        };
        let items: Vec<_> = missing_from_node(&report).map(|gap| (gap.what, gap.why)).collect();
        let expected = ("metrics.txt from node fra-n1", "the port did not answer");
        assert_eq!(items, [(expected.0.to_owned(), expected.1.to_owned())]);
    }

    #[test]
    fn missing_items_are_listed_with_reason() {
        let bundle = diagnostics().bundle().unwrap();
        assert_eq!(bundle.names(), ["meta.json", "status.json", "nodes/fra-n1/log.txt"]);
        let meta = diagnostics().meta();
        assert_eq!(meta["nodes"][0], "fra-n1");
        assert_eq!(meta["missing"][0]["what"], "node iad-n1");
        assert!(meta["missing"][0]["why"].as_str().unwrap().starts_with("NODE_UNREACHABLE"));
    }
}
