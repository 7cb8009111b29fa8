/** A cluster of Skein and etcd members with mutual TLS and authentication. */
import assert from "node:assert/strict";
import { Client, type ClientOptions, type TlsOptions } from "../../../src/client/index.ts";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import { waitFor } from "../../until.ts";
import type { Maker, Process, ProcessCluster, StartOptions } from "./processes.ts";
import { agree, leaderOf } from "./raft-snapshots.ts";

/** Long enough for a TLS handshake and a write on a busy machine. */
const TIMEOUT_MS = 60_000;
const DENIED = { code: "PermissionDenied" };

/** A cluster to start, and the test to run on it. `work` returns a line for the report. */
export interface ClusterRun extends StartOptions {
  readonly makers: readonly Maker[];
  readonly work: (cluster: ProcessCluster) => Promise<string>;
}

/** Connects to one member. Without options, the certificate identifies the client as root. */
type Connect = (member: Process, options?: Partial<ClientOptions>) => Client;

/** Prepares the run for one kind of token, with its certificates in `dir`. */
export async function secureRun(dir: string, tokens: "simple" | "jwt"): Promise<ClusterRun> {
  const ca = await TestAuthority.create(dir);
  const tlsOf = async (user: string): Promise<TlsOptions> => {
    const { certFile, keyFile } = await ca.issue(user);
    return { caFile: ca.own.certFile, certFile, keyFile };
  };
  const server = await ca.issue("member");
  const jwt = `jwt,sign-method=ES256,ttl=1h,priv-key=${server.keyFile}`;
  const annTls = await tlsOf("ann");
  return {
    makers: ["skein", "etcd", "skein"],
    flags: [
      ...ca.serverFlags(server, ""),
      ...ca.serverFlags(server, "peer-"),
      `--auth-token=${tokens === "jwt" ? jwt : tokens}`,
      "--bcrypt-cost=4",
      "--election-timeout=3000",
      "--corrupt-check-time=2s",
    ],
    scheme: "https",
    credentials: { tls: await tlsOf("root") },
    work: async (cluster) => {
      await serveWithEitherLeader(cluster, annTls);
      return `mutual TLS and ${tokens} tokens work with either kind as leader`;
    },
  };
}

async function serveWithEitherLeader(cluster: ProcessCluster, annTls: TlsOptions): Promise<void> {
  const { members } = cluster;
  const clients: Client[] = [];
  const connect: Connect = ({ endpoint, credentials }, options) => {
    clients.push(
      new Client({ endpoints: [endpoint], timeoutMs: TIMEOUT_MS, ...credentials, ...options }),
    );
    return clients.at(-1)!;
  };
  try {
    const roots = members.map((member) => connect(member));
    for (const { kv } of roots) await waitFor("a read", async () => (await kv.get("k")) === null);
    await createUsers(roots[0]!, roots[1]!);
    for (const [at, leader] of members.slice(0, 2).entries()) {
      const root = roots[at]!;
      const { memberId } = (await root.maintenance.status()).header;
      await waitFor(`${leader.name} as leader`, async () => {
        const current = await leaderOf(members);
        if (current === leader || current === null) return current;
        await roots[members.indexOf(current)]!.maintenance.moveLeader(memberId);
        return null;
      });
      for (const issuer of members) await checkToken(members, connect, issuer);
      const anns = members.map((member) => connect(member, { tls: annTls }));
      await checkLeases(root, anns);
      assert.equal(await root.kv.get("denied"), null);

      // A restarted member must reach the same verdicts when it replays the denied writes.
      await cluster.end(members[2]!, "SIGKILL");
      await assert.rejects(anns[at]!.kv.put("denied", "v"), DENIED);
      cluster.launch(members[2]!);
      await agree(members, (await root.kv.put("last", leader.name)).header.revision);
      const statuses = await Promise.all(roots.map(({ auth }) => auth.status()));
      assert.equal(new Set(statuses.map(({ authRevision }) => authRevision)).size, 1);
      assert.deepEqual((await root.maintenance.alarmList()).alarms, []);
    }
  } finally {
    for (const client of clients) client.close();
  }
}

/** Each kind of member proposes some of the entries. */
async function createUsers(skein: Client, etcd: Client): Promise<void> {
  await skein.auth.userAdd("root", "pw");
  await etcd.auth.userGrantRole("root", "root");
  await etcd.auth.userAdd("ann", "pw");
  await skein.auth.roleAdd("app");
  await skein.auth.roleGrantPermission("app", { type: "readwrite", key: "app/", prefix: true });
  await skein.auth.userGrantRole("ann", "app");
  await skein.auth.enable();
}

/** A token from `issuer` carries its user's rights on all members, until the password changes. */
async function checkToken(
  members: readonly Process[],
  connect: Connect,
  issuer: Process,
): Promise<void> {
  const { auth } = connect(issuer);
  const { token } = await auth.authenticate("ann", "pw");
  const clients = members.map((member) => connect(member, { token }));
  for (const { kv } of clients) {
    await assert.rejects(kv.get("denied"), DENIED);
    await assert.rejects(kv.put("denied", "v"), DENIED);
    const { header } = await kv.put("app/k", "v");
    assert.equal((await kv.get("app/k"))?.modRevision, header.revision);
  }
  // The next issuer verifies the hash that this one computes.
  await auth.userChangePassword("ann", "pw");
  for (const { kv } of clients) {
    await assert.rejects(kv.put("app/k", "stale"), { code: /InvalidAuthToken|AuthOldRevision/ });
  }
}

/** Followers forward lease calls, and every member accepts the leader's revocation at expiry. */
async function checkLeases(root: Client, anns: readonly Client[]): Promise<void> {
  const own = await root.lease.grant(3600);
  const foreign = await root.lease.grant(3600);
  await root.kv.put("foreign", "v", { lease: foreign.id });
  for (const { kv, lease } of anns) {
    await kv.put("app/leased", "v", { lease: own.id });
    const { ttl } = await lease.keepAliveOnce(own.id);
    // A Skein leader tells an etcd follower only the confirmed part of the TTL, at least half.
    assert.ok(ttl >= 1800 && ttl <= 3600, `the renewal's TTL is ${ttl}`);
    assert.equal((await lease.timeToLive(own.id, { keys: true })).keys.length, 1);
    await assert.rejects(lease.keepAliveOnce(foreign.id), DENIED);
    await assert.rejects(lease.revoke(foreign.id), DENIED);
  }
  assert.notEqual(await root.kv.get("foreign"), null);
  await waitFor("a put with a short lease", async () =>
    root.kv.put("app/short", "v", { lease: (await root.lease.grant(1)).id }),
  );
  for (const { kv } of anns)
    await waitFor("lease expiry", async () => (await kv.get("app/short")) === null);
}
