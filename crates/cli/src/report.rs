//! `antiphon support-bundle`: collects diagnostics from the whole cluster into one file.
//!
//! It uses only the API, so it works from any machine. Anything that cannot be collected is listed
//! in the bundle with the reason. An existing file is never overwritten. Each node assembles its
//! own files and excludes conversation text and secrets.

mod bundle;

use std::path::{Path, PathBuf};

use client::api;
use futures::future::join_all;
use serde_json::{Value, json};

use self::bundle::{Bundle, sum_of};
use crate::args::{Output, SupportBundleArgs};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::terminal::staff;

/// A description of the bundle's contents, stored in `meta.json`.
const HOLDS: &str = "names of agents, queues, accounts, nodes and sites; addresses; configuration without secrets; \
 logs without conversation text";

pub async fn run(args: SupportBundleArgs) -> Result<Exit, Failure> {
    let SupportBundleArgs { file, reach } = args;
    let reach = Reach::of(&reach)?;
    let gathered = Gathered::of(&reach).await?;
    let file = file.unwrap_or_else(|| gathered.usual_name());
    let written = bundle::write(&file, &gathered.bundle()?)?;
    match reach.output {
        Output::Json => outln!("{:#}", gathered.told(&file)),
        Output::Table => outln!("{}", file.display()),
    }
    eprintln!("wrote {written} files from {} nodes", gathered.parts.len());
    for missing in &gathered.missing {
        eprintln!("missing: {} ({})", missing.what, missing.why);
    }
    eprintln!("the bundle includes agent and queue names, but no conversation text or secrets");
    eprintln!("try: tar -tzf {}", file.display());
    Ok(match gathered.missing.is_empty() {
        true => Exit::Ok,
        false => Exit::Degraded,
    })
}

/// An item that could not be collected.
struct Missing {
    what: String,
    why: String,
}

impl Missing {
    fn of(what: &str, error: &client::CallError) -> Self {
        Self {
            what: what.to_owned(),
            why: format!("{}: {}", error.reason_name(), error.message),
        }
    }
}

/// Returns the items that a node reported as missing from its files.
fn gaps(part: &api::GetNodeReportResponse) -> impl Iterator<Item = Missing> + '_ {
    part.missing.iter().map(|gap| Missing {
        what: format!("{} from node {}", gap.what, part.node),
        why: gap.why.clone(),
    })
}

/// The diagnostics collected from the cluster.
struct Gathered {
    status: api::GetStatusResponse,
    plan: Option<api::GetFloorPlanResponse>,
    history: Option<api::ListFloorPlansResponse>,
    parts: Vec<api::GetNodeReportResponse>,
    missing: Vec<Missing>,
}

impl Gathered {
    /// Collects all diagnostics. Only a failed status request is an error. Other failures are
    /// recorded as missing items.
    async fn of(reach: &Reach) -> Result<Self, Failure> {
        let operator = reach.client.operator();
        let status = operator.get_status(api::GetStatusRequest {}).await?;
        let asked = status.nodes.iter().map(|node| {
            let request = api::GetNodeReportRequest {
                node: node.node.clone(),
            };
            operator.get_node_report(request)
        });
        let (plan, history, answers) = tokio::join!(
            operator.get_floor_plan(api::GetFloorPlanRequest { version: 0 }),
            operator.list_floor_plans(api::ListFloorPlansRequest {}),
            join_all(asked),
        );
        let mut missing = Vec::new();
        let plan = plan.map_err(|error| missing.push(Missing::of("routing.toml", &error)));
        let plan = plan.ok();
        let history =
            history.map_err(|error| missing.push(Missing::of("routing-history.json", &error)));
        let history = history.ok();
        let mut parts = Vec::new();
        for (node, answer) in status.nodes.iter().zip(answers) {
            match answer {
                Ok(part) => {
                    missing.extend(gaps(&part));
                    parts.push(part);
                }
                Err(error) => {
                    missing.push(Missing::of(&format!("node {}", node.node), &error));
                }
            }
        }
        Ok(Self {
            status,
            plan,
            history,
            parts,
            missing,
        })
    }

    /// Returns the default file name. The cluster name is free text, so characters that are unsafe
    /// in a file name are removed.
    fn usual_name(&self) -> PathBuf {
        let is_plain = |letter: &char| letter.is_ascii_alphanumeric() || "-_".contains(*letter);
        let cluster: String = self
            .status
            .cluster
            .chars()
            .filter(is_plain)
            .take(64)
            .collect();
        let seconds = self.status.wall_ms / 1_000;
        PathBuf::from(format!("antiphon-support-{cluster}-{seconds}.tar.gz"))
    }

    fn bundle(&self) -> Result<Bundle, Failure> {
        let mut bundle = Bundle::default();
        bundle.add_json("meta.json", &self.meta());
        bundle.add_json("status.json", &json::of("GetStatusResponse", &self.status)?);
        if let Some(plan) = &self.plan {
            bundle.add("routing.toml", plan.toml.clone().into_bytes());
        }
        if let Some(history) = &self.history {
            let history = json::of("ListFloorPlansResponse", history)?;
            bundle.add_json("routing-history.json", &history);
        }
        for part in &self.parts {
            for file in &part.files {
                bundle.add_of_node(&part.node, &file.name, file.content.to_vec());
            }
        }
        Ok(bundle)
    }

    fn meta(&self) -> Value {
        let nodes: Vec<&str> = self.parts.iter().map(|part| part.node.as_str()).collect();
        json!({
            "format": 1,
            "program": env!("CARGO_PKG_VERSION"),
            "api": "antiphon.api.v1",
            "cluster": self.status.cluster,
            "clusterId": self.status.cluster_id,
            "answeredBy": self.status.answered_by,
            "wallMs": self.status.wall_ms,
            "madeBy": staff(),
            "planVersion": self.plan.as_ref().map(|plan| plan.version),
            "nodes": nodes,
            "missing": self.missing(),
            "holds": HOLDS,
        })
    }

    fn missing(&self) -> Vec<Value> {
        let entry = |missing: &Missing| json!({"what": missing.what, "why": missing.why});
        self.missing.iter().map(entry).collect()
    }

    fn told(&self, file: &Path) -> Value {
        let nodes: Vec<&str> = self.parts.iter().map(|part| part.node.as_str()).collect();
        json!({
            "file": file.display().to_string(),
            "sha256": sum_of(file).ok(),
            "nodes": nodes,
            "missing": self.missing(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gathered() -> Gathered {
        let file = api::ReportFile {
            name: "log.txt".to_owned(),
            content: "a line\n".into(),
        };
        Gathered {
            status: api::GetStatusResponse {
                cluster: "acme / support".to_owned(),
                wall_ms: 1_795_800_000_123,
                ..Default::default()
            },
            plan: None,
            history: None,
            parts: vec![api::GetNodeReportResponse {
                node: "fra-n1".to_owned(),
                files: vec![file],
                missing: Vec::new(),
            }],
            missing: vec![Missing {
                what: "node iad-n1".to_owned(),
                why: "NODE_UNREACHABLE: node iad-n1 did not answer".to_owned(),
            }],
        }
    }

    #[test]
    fn default_file_name_omits_unsafe_characters() {
        let name = gathered().usual_name();
        assert_eq!(
            name,
            Path::new("antiphon-support-acmesupport-1795800000.tar.gz")
        );
    }

    #[test]
    fn missing_node_item_includes_node_name() {
        let gap = api::ReportGap {
            what: "metrics.txt".to_owned(),
            why: "the port did not answer".to_owned(),
        };
        let part = api::GetNodeReportResponse {
            node: "fra-n1".to_owned(),
            missing: vec![gap],
            ..Default::default()
        };
        let items: Vec<_> = gaps(&part).map(|gap| (gap.what, gap.why)).collect();
        let expected = ("metrics.txt from node fra-n1", "the port did not answer");
        assert_eq!(items, [(expected.0.to_owned(), expected.1.to_owned())]);
    }

    #[test]
    fn missing_items_are_listed_with_reason() {
        let bundle = gathered().bundle().unwrap();
        assert_eq!(
            bundle.names(),
            ["meta.json", "status.json", "nodes/fra-n1/log.txt"]
        );
        let meta = gathered().meta();
        assert_eq!(meta["nodes"][0], "fra-n1");
        assert_eq!(meta["missing"][0]["what"], "node iad-n1");
        assert!(
            meta["missing"][0]["why"]
                .as_str()
                .unwrap()
                .starts_with("NODE_UNREACHABLE")
        );
    }
}
