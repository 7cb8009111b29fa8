version: 2

updates:
  # The root also pins Node, among its optional dependencies. Node's security releases get
  # no advisories on npm, so only these daily version updates report them.
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: daily
    groups:
      runtime:
        patterns: ["node-linux-*", "node-darwin-*", "node-bin-*", "node-win-*"]
      libraries:
        patterns: ["*"]
        update-types: [minor, patch]
    ignore:
      # A person chooses the next major version of Node. Until then, the fixes of this one count.
      - dependency-name: "node-*"
        update-types: ["version-update:semver-major"]
      # The types are those of the oldest Node that runs a member.
      - dependency-name: "@types/node"
        update-types: ["version-update:semver-major"]

  - package-ecosystem: npm
    directories: [/site, /test/mutation/stryker]
    schedule:
      interval: monthly

  - package-ecosystem: github-actions
    directories: [/, /.github/actions/setup]
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ["*"]

  - package-ecosystem: docker
    directory: /deploy
    schedule:
      interval: weekly
