name: setup
description: Installs the programs that the tests need, and builds the oracles.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v5
      with:
        node-version: 26
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache-dependency-path: test/compat/**/go.sum
    - uses: actions/cache@v4
      with:
        path: ~/.cache/skein-oracles
        key: oracles-${{ runner.arch }}-${{ hashFiles('test/compat/oracles/**') }}
    - name: Install what the runner's image lacks
      shell: bash
      run: |
        sudo apt-get update
        sudo apt-get install --yes etcd-server etcd-client nghttp2-client tmux
        # The tests need etcd's ports.
        sudo systemctl stop etcd
    - name: Allow the user namespaces in which some suites run
      shell: bash
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - shell: bash
      run: npm run oracles
