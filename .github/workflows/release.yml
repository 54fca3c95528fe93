# Builds temblor for a tag `v...`: static programs and wheels for Linux, and a container image, each for x86-64 and arm64.
# `harness/ci/package.sh` has the steps, so that they can be run anywhere.
# It also publishes the manual, for which the repository's Pages settings must allow GitHub Actions to deploy from these tags.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  program:
    strategy:
      matrix:
        include:
          - name: x86_64-linux
            machine: ubuntu-24.04
          - name: aarch64-linux
            machine: ubuntu-24.04-arm
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - name: Check that the tag is the version in Cargo.toml
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: harness/ci/package.sh packages
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: packages
          if-no-files-found: error

  image:
    needs: program
    strategy:
      matrix:
        include:
          - name: x86_64-linux
            machine: ubuntu-24.04
          - name: aarch64-linux
            machine: ubuntu-24.04-arm
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    steps:
      # An image's name has no capitals, and its tag no slash.
      - run: echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME//\//-}-${{ matrix.name }}" >>"$GITHUB_ENV"
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: ${{ matrix.name }}
          path: packages
      - run: tar -xzf packages/temblor-*-linux.tar.gz --strip-components=1 -C harness/ci
      - run: docker build --tag "$IMAGE" --file harness/ci/Containerfile harness/ci
      - run: docker run --rm "$IMAGE" run fifo --time-limit 1s --seed 1
      - run: >-
          docker run --cap-add SYS_ADMIN --cap-add NET_ADMIN --cap-add NET_RAW --cap-add SETFCAP
          --security-opt seccomp=unconfined --security-opt apparmor=unconfined
          --rm "$IMAGE" run toy --nemesis none --time-limit 2s --seed 1
      - if: github.ref_type == 'tag'
        env:
          TOKEN: ${{ github.token }}
        run: |
          echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          docker push "$IMAGE"

  manifest:
    if: github.ref_type == 'tag'
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      packages: write
    steps:
      - run: echo "IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME//\//-}" >>"$GITHUB_ENV"
      - env:
          TOKEN: ${{ github.token }}
        run: |
          echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          docker buildx imagetools create --tag "$IMAGE" "$IMAGE-x86_64-linux" "$IMAGE-aarch64-linux"

  manual:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - run: cargo install --locked mdbook@^0.5
      - run: harness/book/build.py temblor-manual --sources "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_SHA"
      # The same site as a download, for reading offline.
      - run: tar -czf temblor-manual.tar.gz temblor-manual
      - uses: actions/upload-artifact@v7
        with:
          name: manual
          path: temblor-manual.tar.gz
          if-no-files-found: error
      - uses: actions/upload-pages-artifact@v5
        with:
          path: temblor-manual

  pages:
    if: github.ref_type == 'tag'
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5

  release:
    if: github.ref_type == 'tag'
    needs: [program, manifest, manual]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          # This leaves out the artifact for Pages.
          pattern: "{*-linux,manual}"
          path: packages
          merge-multiple: true
      - env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" packages/* --repo "$GITHUB_REPOSITORY" --generate-notes
