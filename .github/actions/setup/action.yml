name: setup
description: Installs the programs that the tests need, and builds the oracles.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        cache-dependency-path: test/compat/**/go.sum
    - uses: actions/setup-python@v7
      with:
        python-version-file: .python-version
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: 25
    - uses: actions/cache@v6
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
        # The runner's default compiler does not know C23.
        echo CC=gcc-14 >>"$GITHUB_ENV"
    - name: Allow the user namespaces in which some suites run
      shell: bash
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - shell: bash
      run: npm run oracles
