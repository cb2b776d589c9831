# Lint and breaking-change rules for the schemas in proto/. CI checks them in .ci/run.
version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
    # The API reference is generated from the comments, so every element needs one.
    - COMMENTS
breaking:
  use:
    # Nodes of different versions exchange and store these messages, as both binary and JSON.
    - WIRE_JSON
