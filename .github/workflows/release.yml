# "Releasing" in CONTRIBUTING.md lists the accounts and secrets. .ci/long release rehearses these steps.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  DIST: ${{ github.workspace }}/dist/publish

# No registry gets anything until build has checked every artifact. Each has a job, which can run again alone.
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: goreleaser/goreleaser-action@v6
        with:
          version: "~> v2"
          install-only: true
      - uses: docker/setup-qemu-action@v3
        with:
          platforms: arm64
      - run: .ci/publish build "$GITHUB_REF_NAME" "$DIST"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: ${{ env.DIST }}

  modules:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - run: .ci/publish modules "$GITHUB_REF_NAME"

  archives:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - &download
        uses: actions/download-artifact@v5
        with:
          name: release
          path: ${{ env.DIST }}
      - run: >-
          gh release create "$GITHUB_REF_NAME" "$DIST"/archives/* --verify-tag
          --notes "[Release notes]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)"
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}

  wheels:
    needs: build
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      id-token: write # for PyPI's trusted publishing
    steps:
      - *download
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: dist/publish/wheels
          skip-existing: true

  jars:
    needs: build
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@v5
      - *download
      - run: .ci/publish jars "$GITHUB_REF_NAME" "$DIST"
        env:
          CENTRAL_USERNAME: ${{ secrets.CENTRAL_USERNAME }}
          CENTRAL_PASSWORD: ${{ secrets.CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  image:
    needs: build
    runs-on: ubuntu-24.04
    environment: release
    steps:
      - uses: actions/checkout@v5
      - *download
      - uses: docker/login-action@v3
        with:
          username: ${{ secrets.DOCKERHUB_USERNAME }}
          password: ${{ secrets.DOCKERHUB_TOKEN }}
      - run: .ci/publish image "$GITHUB_REF_NAME" "$DIST" pocketmq/pocketmq
