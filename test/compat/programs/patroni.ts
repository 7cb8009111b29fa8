import assert from "node:assert/strict";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePorts } from "../../integration/server-process.ts";
import { APP_USER, type Harness } from "./harness.ts";

/** In seconds. `retry_timeout` is longer than an election, so the primary must keep its role. */
const TIMING = { ttl: 55, loop_wait: 3, retry_timeout: 25 };
const PASSWORD = crypto.randomUUID();
/**
 * PostgreSQL refuses to run as root, so it gets a user namespace. With the PID namespace, one
 * SIGKILL ends Patroni and PostgreSQL together, like the loss of a host.
 */
const ISOLATED = "unshare --map-user=nobody --pid --ipc --mount-proc --kill-child".split(" ");

/** A PostgreSQL pair under Patroni survives the loss of a member, then fails over its primary. */
export async function patroni(harness: Harness): Promise<void> {
  const endpoints = await harness.startClusterWithAuth("/service/");
  await patroniPair(
    harness,
    { etcd3: { hosts: endpoints, ...APP_USER } },
    "/service/pair/leader",
    async () => {
      await harness.killLeader();
      await sleep((TIMING.ttl + 10) * 1000);
    },
  );
}

/** The scenario with any `store` section. The primary must keep its key through `fault`. */
export async function patroniPair(
  harness: Harness,
  store: object,
  leaderKey: string,
  fault: () => Promise<void>,
): Promise<void> {
  const { kv } = harness.client;
  const first = await startNode(harness, "first", store);
  await harness.until("a primary", () => first.isPrimary());
  const second = await startNode(harness, "second", store);
  const hasRows = async (count: number): Promise<boolean> =>
    (await second.sql("select count(*) from t")) === String(count);
  await first.sql("create table t as select 1 as n");
  await harness.until("replication", () => hasRows(1));
  const lock = await kv.get(leaderKey);
  assert.equal(new TextDecoder().decode(lock?.value), "first");

  await fault();
  assert.deepEqual(await kv.get(leaderKey), lock, "the primary lost its leader key");
  await first.sql("insert into t values (2)");
  await harness.until("replication", () => hasRows(2));
  // The nodes learn of a configuration change through their watches.
  await harness.run("patronictl", "-c", "first.yml", "edit-config", "--force", "--pg=work_mem=7MB");
  await harness.until("the new setting", async () => (await second.sql("show work_mem")) === "7MB");

  await harness.kill("first");
  await harness.until("promotion", () => second.isPrimary());
  await second.sql("insert into t values (3)");
  assert.ok(await hasRows(3));
  assert.equal(new TextDecoder().decode((await kv.get(leaderKey))?.value), "second");
}

async function startNode(harness: Harness, name: string, store: object) {
  const [api, database] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  harness.write(`${name}.yml`, {
    scope: "pair",
    name,
    restapi: { listen: api, connect_address: api },
    ...store,
    bootstrap: { dcs: TIMING, initdb: ["no-sync"] },
    watchdog: { mode: "off" },
    postgresql: {
      listen: database,
      connect_address: database,
      data_dir: path.join(harness.dir, name),
      pgpass: path.join(harness.dir, `${name}.pgpass`),
      authentication: {
        superuser: { username: "postgres", password: PASSWORD },
        replication: { username: "replicator", password: PASSWORD },
      },
      pg_hba: ["host all,replication all 127.0.0.1/32 scram-sha-256"],
      basebackup: { checkpoint: "fast" },
      // A killed server must leave no files outside its data directory.
      parameters: { unix_socket_directories: "", dynamic_shared_memory_type: "mmap" },
    },
  });
  harness.start(name, [...ISOLATED, "patroni", `${name}.yml`]);
  const sql = (query: string) =>
    harness.run("psql", "-Atc", query, `postgres://postgres:${PASSWORD}@${database}`);
  // Patroni reports the role as soon as it holds the leader key, before the promotion is complete.
  const isPrimary = async (): Promise<boolean> =>
    (await fetch(`http://${api}/primary`)).ok && (await sql("select pg_is_in_recovery()")) === "f";
  return { sql, isPrimary };
}
