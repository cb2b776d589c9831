# Lint rules for the schemas in proto/. The rules for compatibility are in .ci/breaking.py.
version: v2
modules:
  - path: proto/public
    lint:
      use:
        - STANDARD
        # The API reference is generated from the comments, so every public element needs one.
        - COMMENTS
  - path: proto/internal
    lint:
      use:
        - STANDARD
