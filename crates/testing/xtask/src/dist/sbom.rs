//! Renders the software bill of materials (SBOM) as CycloneDX 1.5 JSON.

use serde_json::{Value, json};

use super::VERSION;
use super::components::{Component, Inventory};

/// Returns the SBOM. The workspace's own crates appear as one component, the application.
pub fn render(inventory: &Inventory) -> Value {
    let mut dependencies = vec![json!({"ref": "antiphon", "dependsOn": inventory.direct})];
    for component in &inventory.components {
        dependencies.push(json!({"ref": component.purl, "dependsOn": component.dependencies}));
    }
    json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "component": {
                "type": "application",
                "bom-ref": "antiphon",
                "name": "antiphon",
                "version": VERSION,
                "licenses": [{"expression": env!("CARGO_PKG_LICENSE")}],
            },
        },
        "components": inventory.components.iter().map(entry).collect::<Vec<_>>(),
        "dependencies": dependencies,
    })
}

fn entry(component: &Component) -> Value {
    let mut entry = json!({
        "type": "library",
        "bom-ref": component.purl,
        "purl": component.purl,
        "name": component.name,
        "licenses": [{"expression": component.license}],
    });
    if !component.version.is_empty() {
        entry["version"] = json!(component.version);
    }
    if let Some(sha256) = &component.sha256 {
        entry["hashes"] = json!([{"alg": "SHA-256", "content": sha256}]);
    }
    entry
}
