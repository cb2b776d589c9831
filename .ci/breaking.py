"""Checks the schemas against those of the last release. Usage: breaking.py BUF [--freeze]

The stable RPCs, the hooks and the internal packages keep their names and encodings, except for the
fields whose comment ends with "Not stable." Every other message and field keeps its binary encoding,
because it can be stored, or sent to a node of another release.

With --freeze, the current schemas become those of the last release.
"""

import json
import subprocess
import sys
import tempfile

BUF = sys.argv[1]
RELEASED = "tests/data/golden/schemas.binpb.gz"
EXPERIMENTAL = ["proto/public/antiphon/voice", "proto/internal/antiphon/voice"]
# The packages that are not served as the API have one of these in their names.
FROZEN_PACKAGES = {"raft", "store", "hook", "external"}
NOT_STABLE = "Not stable."
# A location's path leads through the descriptors by these field numbers.
PATH_STEPS = {4: "messageType", 3: "nestedType", 2: "field"}


def load(schemas, *options):
    return json.loads(subprocess.check_output([BUF, "build", schemas, *options, "--output", "-#format=json"]))


def save(image, path, *options):
    command = [BUF, "build", "-#format=json", *options, "--output", path]
    subprocess.run(command, input=json.dumps(image), text=True, check=True)


def marks(file):
    """Returns the locations of the fields that are not stable."""
    locations = file.get("sourceCodeInfo", {}).get("location", [])
    return [at for at in locations if at.get("leadingComments", "").strip().endswith(NOT_STABLE)]


def freeze():
    image = load(".", *(f"--exclude-path={path}" for path in EXPERIMENTAL))
    for file in image["file"]:
        # The other comments would make the file several times as large.
        file["sourceCodeInfo"] = {"location": marks(file)}
    save(image, RELEASED)


def promised_part(image):
    """Returns the image without the fields that are not stable."""
    for file in image["file"]:
        # Deleting the later fields first keeps the indexes of the earlier ones valid.
        for path in sorted((at["path"] for at in marks(file)), reverse=True):
            message = file
            for step, index in zip(path[:-2:2], path[1:-2:2]):
                message = message[PATH_STEPS[step]][index]
            field = message[PATH_STEPS[path[-2]]].pop(path[-1])
            assert "oneofIndex" not in field, f"{field['name']} is optional or in a oneof, and cannot be marked"
        file.pop("sourceCodeInfo", None)
    return image


def frozen_types(image):
    for file in image["file"]:
        if FROZEN_PACKAGES.intersection(file["package"].split(".")):
            yield file["package"]
        for service in file.get("service", []):
            for method in service["method"]:
                if method.get("options", {}).get("[antiphon.api.v1.stable]"):
                    yield f"{file['package']}.{service['name']}.{method['name']}"


def is_compatible(current, released, rules):
    config = json.dumps({"version": "v2", "breaking": rules})
    return subprocess.run([BUF, "breaking", current, "--against", released, "--config", config]).returncode == 0


def check(directory):
    whole, current, frozen = (f"{directory}/{name}.binpb" for name in ("whole", "current", "frozen"))
    image = load(".")
    save(image, whole)
    keeps_encodings = is_compatible(whole, RELEASED, {"use": ["WIRE"], "except": ["RPC_SAME_IDEMPOTENCY_LEVEL"]})

    released = load(RELEASED)
    promised = set(frozen_types(released))
    # Otherwise, one release could remove the option, and the next one the RPC.
    withdrawn = promised - set(frozen_types(image))
    for name in sorted(withdrawn):
        print(f"{name} was stable in the last release, and must stay so")
    # For the same reason, a released field that is marked later counts as removed.
    save(promised_part(image), current)
    save(promised_part(released), frozen, *(f"--type={name}" for name in sorted(promised)))
    keeps_names = is_compatible(current, frozen, {"use": ["PACKAGE"]})
    return keeps_encodings and keeps_names and not withdrawn


if sys.argv[2:] == ["--freeze"]:
    freeze()
else:
    with tempfile.TemporaryDirectory() as scratch:
        sys.exit(0 if check(scratch) else 1)
