// A member is added at a URL where something else answers. That must never stop the only voter.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ByteSocket } from "../../../src/platform/network.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { ClusterWorld, peerUrl } from "../cluster/world.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import type { RepairHost } from "./host.ts";

/** Longer than the wait for the first comparison of hashes, and its repetitions. */
const WATCHED_MS = 22_000;

function addAndOutlast(cluster: RepairCluster, host: RepairHost, name: string): void {
  const { world } = cluster;
  const addition = pb.encodeMemberAddRequestToBytes({ peerURLs: [peerUrl(name)], isLearner: true });
  assert.ok(world.call(host.machine, "Cluster/MemberAdd", addition).ok);
  cluster.run(WATCHED_MS);
  host.crash("kill");
  host.start();
  cluster.run(3000);
  assert.equal(host.exit, null);
  assert.ok(world.put(host.machine, "after", "restart").ok);
  assert.deepEqual(replicaOf(host)!.alarms.list(0), []);
}

for (const status of [200, 204, 403, 404, 409, 410, 412]) {
  for (const isEcho of [false, true]) {
    const server = isEcho ? "a server that repeats the request's fields" : "a web server";
    test(`the only voter outlasts the status ${status} of ${server}`, () => {
      const cluster = new RepairCluster(new ClusterWorld(1, 1));
      const accept = (socket: ByteSocket): void => {
        const onData = (chunk: Uint8Array): void => {
          const request = Buffer.from(chunk).toString();
          if (!/^(GET|POST) /u.test(request)) return;
          const fields = isEcho ? (request.match(/^X-.*\r\n/gmu) ?? []).join("") : "";
          socket.write(Buffer.from(`HTTP/1.1 ${status} X\r\n${fields}Content-Length: 2\r\n\r\n{}`));
        };
        socket.attach({ onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} });
      };
      cluster.hub.host("web").listen({ kind: "tcp", host: "web", port: 2380 }, accept, () => {});
      new Accidents(cluster).found(false);
      addAndOutlast(cluster, cluster.machines[0]!, "web");
    });
  }
}

test("a forced member outlasts the answer of a former member that has no quorum", () => {
  const cluster = new RepairCluster(new ClusterWorld(1, 3));
  const [forced, former] = cluster.machines as [RepairHost, RepairHost];
  const accidents = new Accidents(cluster);
  accidents.found(false);
  forced.crash("kill");
  cluster.run(7000);
  const removal = pb.encodeMemberRemoveRequestToBytes({ id: forced.id });
  assert.ok(cluster.world.call(former.machine, "Cluster/MemberRemove", removal).ok);
  cluster.machines[2]!.crash("kill");
  forced.flags = { forceNewCluster: true };
  forced.start();
  forced.flags = {};
  accidents.awaitReady(forced);
  addAndOutlast(cluster, forced, former.name);
});
