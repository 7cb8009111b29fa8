"""Uses python-etcd as flannel uses the v2 API, then its other features. Argument: the port."""
import json
import sys
import threading

import etcd

port = int(sys.argv[1])
client = etcd.Client(port=port, allow_reconnect=True)
assert client.machines == ["http://127.0.0.1:%d" % port], client.machines


def refused(error, call, *args, **options):
    try:
        call(*args, **options)
    except error:
        return
    raise AssertionError("expected %s" % error)


network = "/kube-centos/network"
subnets = network + "/subnets"
subnet = subnets + "/172.30.2.0-24"
assert json.loads(client.read(network + "/config", quorum=True).value)["Network"]
index = client.read(subnets, recursive=True, quorum=True).etcd_index
lease = client.write(subnet, '{"PublicIP":"10.0.0.2"}', ttl=86400, prevExist=False)
assert lease.expiration and 86000 < lease.ttl <= 86400
refused(etcd.EtcdAlreadyExist, client.write, subnet, "{}", ttl=86400, prevExist=False)
client.write(subnet, lease.value, ttl=1, prevIndex=lease.modifiedIndex)
for action in ["create", "compareAndSwap", "expire"]:
    event = client.watch(subnets, index=index + 1, recursive=True, timeout=60)
    assert (event.action, event.key) == (action, subnet), event
    index = event.modifiedIndex
refused(etcd.EtcdKeyNotFound, client.read, subnet)

client.write("/py/count", "0")
refused(etcd.EtcdCompareFailed, client.test_and_set, "/py/count", "2", "1")
assert client.leader["name"] == "m1" and len(client.members) == 1
assert client.store_stats["compareAndSwapFail"] == 1 and client.version


def increment():
    own = etcd.Client(port=port)
    for _ in range(3):
        with etcd.Lock(own, "count"):
            own.write("/py/count", int(own.read("/py/count").value) + 1)


threads = [threading.Thread(target=increment) for _ in range(3)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
assert client.pop("/py/count").value == "9"
print("ok")
