# See docs/contributing/release.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/ci.yml

  packages:
    runs-on: ubuntu-24.04
    # The binary needs a C library as new as the one that it was linked with, so build on the oldest supported system.
    container: rust:1.95-bookworm
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag, the workspace, the chart and the SDKs have the same version
        run: |
          version=${GITHUB_REF_NAME#v}
          grep -Fx "version = \"$version\"" Cargo.toml
          grep -Fx "version = \"$version\"" sdk/python/pyproject.toml
          grep -Fx "  \"version\": \"$version\"," sdk/typescript/package.json
          grep -Fx "version: $version" deploy/helm/antiphon/Chart.yaml
          grep -Fx "appVersion: \"$version\"" deploy/helm/antiphon/Chart.yaml
          grep -E "^## $version( |$)" CHANGELOG.md
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask dist
      - uses: actions/upload-artifact@v5
        with:
          name: packages
          path: target/dist-packages
          if-no-files-found: error

  # This job runs third-party build tools, so it has no permission to write to the repository.
  assemble:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/download-artifact@v5
        with:
          name: packages
          path: release
      - name: Install and test the packages
        run: sudo tests/interop/packages/run.sh --packages release
      - name: Build the image
        run: |
          version=${GITHUB_REF_NAME#v}
          chmod +x release/antiphon
          deploy/docker/stage.sh release/antiphon target/image
          install -m 644 release/THIRD-PARTY-NOTICES.txt target/image/rootfs/usr/share/doc/antiphon/
          docker build --tag "antiphon:$version" target/image
          docker run --rm "antiphon:$version" --version
          docker save "antiphon:$version" | gzip -n >"release/antiphon-$version-image-amd64.tar.gz"
        shell: bash
      - name: Package the chart
        run: helm package deploy/helm/antiphon --destination release
      - name: Package the SDKs
        run: |
          pipx run build --outdir release sdk/python
          cd sdk/typescript
          npm ci --ignore-scripts
          npm pack --pack-destination ../../release
      - name: List the checksums of all files
        working-directory: release
        run: |
          rm SHA256SUMS
          sha256sum -- * >../SHA256SUMS
          mv ../SHA256SUMS .
      - uses: actions/upload-artifact@v5
        with:
          name: release
          path: release

  publish:
    needs: [gate, assemble]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: release
          path: release
      - name: Create the release with its section of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { inside = ($2 == version); next } inside' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Antiphon ${GITHUB_REF_NAME#v}" \
            --notes-file notes.md release/*
