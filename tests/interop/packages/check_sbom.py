"""Checks the SBOM against the CycloneDX schema, the binary and the license notices.

Usage: check_sbom.py PACKAGES_DIR [CRATE...]

The named crates may be in the binary without being in the SBOM.
"""

import json
import re
import sys
from pathlib import Path

from cyclonedx.schema import SchemaVersion
from cyclonedx.spdx import is_expression
from cyclonedx.validation.json import JsonStrictValidator
from packageurl import PackageURL

packages = Path(sys.argv[1])
[path] = packages.glob("*.cdx.json")
error = JsonStrictValidator(SchemaVersion.V1_5).validate_str(path.read_text())
assert error is None, error

sbom = json.loads(path.read_text())
components = sbom["components"]
notices = (packages / "THIRD-PARTY-NOTICES.txt").read_text()
for component in components:
    PackageURL.from_string(component["purl"])
    license = component["licenses"][0]["expression"]
    assert is_expression(license), f"{component['name']}: {license} is not an SPDX expression"
    title = f"{component['name']} {component.get('version', '')}".strip()
    assert f"\n{title} ({license})\n" in notices, f"{title} has no license notice"

references = {component["bom-ref"] for component in components}
used = {reference for entry in sbom["dependencies"] for reference in entry["dependsOn"]}
assert used == references, f"the dependency graph and the components differ in {used ^ references}"

# Panic messages contain source paths, which show independently of Cargo which crates are linked. The paths of the
# standard library's own dependencies have another form.
binary = (packages / "antiphon").read_bytes()
linked = {name.decode() for name in re.findall(rb"/registry/src/[\w.-]+/([\w.+-]+)/", binary)}
listed = {f"{component['name']}-{component.get('version')}" for component in components}
assert linked, "the binary names no crate"
missing = [crate for crate in linked - listed if crate.rsplit("-", 1)[0] not in sys.argv[2:]]
assert not missing, f"the SBOM lacks {missing}"

names = {component["name"] for component in components}
assert {"preact", "lucide-static"} <= names, "the SBOM lacks the console's modules or icons"
assert not {"proptest", "protox", "serde_derive"} & names, "the SBOM lists test or build dependencies"
print(f"ok: the SBOM is valid, and its {len(components)} components include {len(linked & listed)} that the binary names")
