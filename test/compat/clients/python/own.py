"""
The tests that the client's own source package brings, against a server: one line for each, as in
methods.py. They expect servers at the client's defaults and etcdctl on the path; both are told of
the endpoint that is the argument.
"""

import functools
import glob
import os
import sys

import etcd3
import hypothesis
import pytest

# Each example starts etcdctl up to four times.
EXAMPLES = 5

PIFPAF = "stops two of three members that pifpaf has started"
# Tests that fail against etcd 3.7.1 here, too, and why.
NOT_RUN = {
    "test_get_key_serializable": PIFPAF,
    "test_get_prefix_serializable": PIFPAF,
    "test_member_list": "wants three members that pifpaf has started",
    "test_snapshot": "calls `etcdctl snapshot status`, which etcd 3.6 took away",
    "test_user_pwd_auth": "replaces a module that the package has under another name",
}


class Told:
    """Prints what became of each test, past what pytest catches."""

    def __init__(self):
        self.out = os.fdopen(os.dup(1), "w", buffering=1)

    def pytest_collection_modifyitems(self, config, items):
        # The tests' own profile was loaded with them.
        hypothesis.settings.register_profile("few", deadline=None, max_examples=EXAMPLES)
        hypothesis.settings.load_profile("few")
        left_out = [item for item in items if item.name in NOT_RUN]
        items[:] = [item for item in items if item.name not in NOT_RUN]
        config.hook.pytest_deselected(items=left_out)

    def pytest_runtest_logreport(self, report):
        name = "own tests, " + report.nodeid.split("::", 1)[1].replace("::", ".")
        if report.passed and report.when == "call":
            print("ok", name, file=self.out)
        elif not report.passed:
            why = str(report.longrepr).strip().splitlines()[-1]
            print(f"FAIL {name}: {report.outcome} in {report.when}: {why}", file=self.out)


def main():
    host, port = sys.argv[1].split(":")
    os.environ["TEST_ETCD_VERSION"] = "v3.7.1"
    # Two names of one server, for the tests of clients that have several.
    os.environ["ETCDCTL_ENDPOINTS"] = f"http://{host}:{port},http://localhost:{port}"
    etcd3.client = functools.partial(etcd3.client, host=host, port=int(port))
    (folder,) = glob.glob(os.path.join(os.path.dirname(__file__), "source", "*", ""))
    os.chdir(folder)
    args = ["-p", "no:terminal", "-p", "no:cacheprovider", "tests"]
    sys.exit(pytest.main(args, plugins=[Told()]) not in (0, 1))


main()
