"""Watches large changes with etcd3gw, OpenStack's client of the JSON gateway. Runs one case."""

import base64
import os
import queue
import sys
import time

import etcd3gw
from etcd3gw.watch import Watcher

# Only a guard against hangs: a watcher that has died reports nothing.
PATIENCE_S = 120
KEYS_PER_TXN = 125


def connect() -> etcd3gw.Etcd3Client:
    host, port = sys.argv[1].split(":")
    return etcd3gw.client(host=host, port=int(port), api_path="/v3/")


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def watch(prefix: str) -> queue.Queue:
    """Returns the key and the value's length of each event. The watch exists when this returns."""
    events: queue.Queue = queue.Queue()

    def on_event(event: dict) -> None:
        events.put((event["kv"]["key"].decode(), len(event["kv"].get("value", b""))))

    Watcher(connect(), prefix + "/", on_event, range_end=prefix + "0")
    return events


def expect(watches: list, expected: list) -> None:
    end = time.monotonic() + PATIENCE_S
    silent = 0
    for events in watches:
        try:
            for event in expected:
                assert events.get(timeout=max(0, end - time.monotonic())) == event, event
        except queue.Empty:
            silent += 1
    assert silent == 0, f"{silent} of {len(watches)} watchers miss events"


def deletion() -> None:
    client = connect()
    prefix = "/openstack/neutron/ports/of/one/large/region"
    keys = [f"{prefix}/{at:036}" for at in range(36_000)]
    for at in range(0, len(keys), KEYS_PER_TXN):
        puts = [{"request_put": {"key": encoded(key)}} for key in keys[at : at + KEYS_PER_TXN]]
        client.transaction({"success": puts})
    events = watch(prefix)
    client.delete_prefix(prefix + "/")
    client.put(prefix + "/later", "v")
    expect([events], [(key, 0) for key in keys] + [(prefix + "/later", 1)])


def large_values(watchers: int) -> None:
    client = connect()
    watches = [watch("large") for _ in range(watchers)]
    expected = [(f"large/{at}", 1_000_000) for at in range(10)]
    for key, size in expected:
        client.put(key, "v" * size)
    expect(watches, expected)


CASES = {
    "deletion": deletion,
    "ten_watchers": lambda: large_values(10),
    "sixty_watchers": lambda: large_values(60),
}

try:
    CASES[sys.argv[2]]()
    print("ok all events arrive", flush=True)
except Exception as error:
    print(f"FAIL all events arrive: {error!r}", flush=True)
# The watchers' threads never end.
os._exit(0)
