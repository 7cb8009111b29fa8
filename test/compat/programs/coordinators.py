"""Two tooz coordinators on different members. Started by tooz.ts, which limits the waits."""

import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from tooz import coordination

# Longer than an election, so that the leases survive one.
TTL_S = 30
GROUP = b"workers"
ROUNDS = 10


def connect(name, endpoint):
    options = f"timeout={TTL_S}&lock_timeout={TTL_S}&membership_timeout={TTL_S}"
    coordinator = coordination.get_coordinator(f"etcd3+http://{endpoint}?{options}", name)
    coordinator.start(start_heart=True)
    return coordinator


def increment(coordinator):
    """Loses updates unless the lock is exclusive."""
    global counter
    lock = coordinator.get_lock(b"counter")
    for _ in range(ROUNDS):
        with lock:
            value = counter
            time.sleep(0.05)
            counter = value + 1


def members():
    return bob.get_members(GROUP).get()


ann, bob = connect(b"ann", sys.argv[1]), connect(b"bob", sys.argv[2])
counter = 0
with ThreadPoolExecutor() as pool:
    list(pool.map(increment, [ann, bob]))
assert counter == 2 * ROUNDS, counter

ann.create_group(GROUP).get()
assert GROUP in bob.get_groups().get()
ann.join_group(GROUP, {"zone": 1}).get()
bob.join_group(GROUP).get()
held, wanted = ann.get_lock(b"job"), bob.get_lock(b"job")
assert held.acquire(blocking=False)
assert not wanted.acquire(blocking=False)

print("ready")
while not os.path.exists("leader-killed"):
    time.sleep(0.2)

# After this time, only heartbeats can have kept the lock and the memberships.
time.sleep(TTL_S + 10)
assert not wanted.acquire(blocking=False)
assert members() == {b"ann", b"bob"}, members()
ann.update_capabilities(GROUP, {"zone": 2}).get()
assert bob.get_member_capabilities(GROUP, b"ann").get() == {"zone": 2}

ann.heart.stop()
assert wanted.acquire()
while members() != {b"bob"}:
    time.sleep(1)
assert wanted.release()
bob.leave_group(GROUP).get()
bob.delete_group(GROUP).get()
assert GROUP not in bob.get_groups().get()

print("done")
signal.pause()
