import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import { withTempDir } from "../../integration/program.ts";
import { waitFor } from "../../until.ts";
import { needOracle } from "../oracles/oracles.ts";
import { ProcessCluster } from "./processes.ts";

/** A short log forces a Raft snapshot for the member that joins. */
const FLAGS = [
  "--snapshot-count=5",
  "--snapshot-catchup-entries=1",
  "--feature-gates=InitialCorruptCheck=true",
];

for (const makers of [
  ["skein", "etcd"],
  ["etcd", "skein"],
] as const) {
  test(`${makers[1]} joins ${makers[0]} over mutual TLS, and either can lead`, (t) =>
    withTempDir(async (dir) => {
      if (needOracle(t, "etcd", "3.7") === undefined) return;
      const ca = await TestAuthority.create(dir);
      const own = await ca.issue("member");
      const flags = [
        ...FLAGS,
        ...ca.serverFlags(own),
        ...ca.serverFlags(own, "peer-"),
        "--peer-cert-allowed-cn=member",
      ];
      const cluster = await ProcessCluster.start([makers[0]], {
        newcomers: 1,
        newcomerMaker: makers[1],
        scheme: "https",
        flags,
      });
      const tls = { ca: ca.own.cert, cert: own.cert, key: own.key };
      const [first, second] = cluster.members.map(
        ({ endpoint }) => new Client({ endpoints: [endpoint], tls, timeoutMs: 30_000 }),
      ) as [Client, Client];
      try {
        await joinAndLead(cluster, first, second);
      } catch (error) {
        for (const { log } of cluster.members) t.diagnostic(log);
        throw error;
      } finally {
        first.close();
        second.close();
        await cluster.stop();
      }
    }));
}

async function joinAndLead(cluster: ProcessCluster, first: Client, second: Client): Promise<void> {
  const [founder, newcomer] = cluster.members;
  const value = randomBytes(40_000);
  await waitFor("first write", () => first.kv.put("k", value));
  await first.cluster.memberAdd([newcomer!.peerUrl], { isLearner: true });
  for (let i = 0; i < 120; i++) await first.kv.put(`k${i}`, value);
  cluster.join(newcomer!, [founder!]);
  const { header } = await waitFor("newcomer", () => second.maintenance.status());
  await waitFor("promotion", () => first.cluster.memberPromote(header.memberId));
  for (const [leader, follower] of [
    [first, second],
    [second, first],
  ] as const) {
    await waitFor("leader", async () => {
      const status = await leader.maintenance.status();
      return (
        status.leader === status.header.memberId ||
        (await follower.maintenance.moveLeader(status.header.memberId))
      );
    });
    // A follower forwards lease renewals to the leader's peer URL.
    const { id } = await waitFor("lease", () => follower.lease.grant(600));
    const { ttl } = await follower.lease.keepAliveOnce(id);
    // A Skein leader tells an etcd follower only the confirmed part of the TTL, at least half.
    assert.ok(ttl >= 300 && ttl <= 600, `the renewal's TTL is ${ttl}`);
    const { kvs } = await follower.kv.range("k", { prefix: true });
    assert.equal(kvs.filter((kv) => value.equals(kv.value)).length, 121);
  }
}
