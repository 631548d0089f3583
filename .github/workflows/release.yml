# On a tag such as v0.2.0: tests the commit, builds the release files and the image, and attaches them to a draft release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # Privileged, because tests create network namespaces and mounts.
    container:
      image: rust:1.92-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      # Debian 12's Node.js is too old for the browser tests.
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - name: Install the pinned clippy and rustfmt
        shell: bash
        run: . scripts/lib/lint.sh && rustup toolchain install "$LINT_RUST" --profile minimal --component clippy,rustfmt
      - run: git config --global --add safe.directory "$PWD" && .ci/run
      - run: scripts/check --advisories dependencies

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag matches the version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup toolchain install 1.92 --profile minimal && rustup default 1.92
      - run: scripts/release dist
      - run: sudo scripts/test-release "dist/ringmaster-${GITHUB_REF_NAME#v}-linux-x86_64.tar.gz"
      - name: Build the image
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build --build-arg "RINGMASTER_COMMIT=${GITHUB_SHA::8}" --tag "ringmaster:$version" .
          docker run --rm "ringmaster:$version" ringmaster --version
          cd dist
          docker save "ringmaster:$version" | gzip >"ringmaster-image-$version-linux-x86_64.tar.gz"
          sha256sum ringmaster-image-* >>SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - name: Create a draft release with the newest section of the changelog
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk '/^## / { sections++; next } sections == 1' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --notes-file notes.md
