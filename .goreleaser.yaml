# Builds the archives of a release. See docs/install.md.
version: 2
project_name: pocketmq
dist: dist/release

git:
  ignore_tags: ["interop/go/*", "contrib/watermill/*"] # the nested modules' tags are on the same commits

builds:
  - main: ./cmd/pocketmq
    env: [CGO_ENABLED=0]
    goos: [linux, darwin, windows]
    goarch: [amd64, arm64]
    flags: [-trimpath]
    ldflags: ["-s -w -X main.buildVersion=v{{ .Version }}"]
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - formats: [tar.gz]
    format_overrides:
      - goos: windows
        formats: [zip]
    files: [LICENSE, README.md, CHANGELOG.md]

checksum:
  name_template: checksums.txt

changelog:
  disable: true # CHANGELOG.md is written by hand

release:
  disable: true # the release workflow uploads the archives, after it has checked all artifacts
