# Publishes the npm package, the executables and the image for a tag.
# See docs/design/releasing.md.
# A manual run builds and tests everything, and publishes nothing.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
      - name: Compare the tag with the package, the chart and the changelog
        if: github.event_name == 'push'
        run: |
          set -x
          version=${GITHUB_REF_NAME#v}
          test "$(jq -r .version package.json)" = "$version"
          grep -E "^appVersion: \"?$version\"?$" deploy/helm/skein/Chart.yaml
          grep "^## $version " CHANGELOG.md
      - run: node scripts/check/translations.ts --release
      - run: npm run check
      - run: npm test -- --all
      - run: npm run long -- package
      - name: Build and start the image
        run: |
          docker build -f deploy/Containerfile -t skein .
          docker run --detach --name smoke skein
          docker exec smoke etcdctl --command-timeout=60s put greeting hello
          docker exec smoke skeinctl get greeting | grep hello
          docker stop smoke
          test "$(docker wait smoke)" = 0

  build:
    strategy:
      matrix:
        # Node's --build-sea does not support Intel Macs, which use the npm package instead.
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          check-latest: true
      - name: Name the repository, which npm compares with the provenance
        run: npm pkg set repository.type=git "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
      - run: npm run release
      - name: Start the executable
        run: |
          tar -xzf release/*.tar.gz -C "$RUNNER_TEMP" --strip-components=1
          cd "$RUNNER_TEMP"
          ./skein &
          ./skeinctl --command-timeout=60s put greeting hello
          kill $!
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          # The other files do not depend on the platform.
          path: ${{ matrix.runner == 'ubuntu-24.04' && 'release/*' || 'release/*.tar.gz' }}
          if-no-files-found: error

  image:
    if: github.event_name == 'push'
    needs: [test, build]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      # kubeadm requires the name etcd, and chooses the flags by the tag.
      - name: Push the image, also under etcd's version
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          version=${GITHUB_REF_NAME#v}
          etcd=$(grep -oP 'EMULATED_VERSION = "\K[^"]+' src/base/etcd-version.ts)
          docker buildx build --push --platform linux/amd64,linux/arm64 -f deploy/Containerfile \
            --tag "$image:$version" --tag "$image/$version/etcd:$etcd" .

  # A version on npm cannot be replaced, so this job follows all builds. It needs no token: npm
  # trusts this workflow file and environment (trusted publishing), and records the provenance.
  package:
    needs: image
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: ubuntu-24.04
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - run: |
          for tarball in ./skeindb-*.tgz; do
            # Skips what is already there, after a manual publish or when the job is repeated.
            npm view "$(basename "${tarball%-*}")@${GITHUB_REF_NAME#v}" version | grep . ||
              npm publish "$tarball" --access public
          done

  executables:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - run: |
          sha256sum -- *.tgz *.tar.gz *.json *.txt > SHA256SUMS
          changelog=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See the [changelog]($changelog)." ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
