import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { Client, type EtcdError } from "../../../src/client/index.ts";
import { KeySet } from "../../../src/state/auth/key-set.ts";
import { startServer } from "../ctl/servers.ts";
import { message } from "../errors/proto-writer.ts";
import { needOracle } from "../oracles/oracles.ts";

const KEYS = 60;
const PERMISSIONS = 40;
const PROBES = 30;

test("an inverted range gets etcd's verdict, in whatever order roles grant keys", async (t) => {
  const command = needOracle(t, "etcd", "3.7");
  if (command === undefined) return;
  const flags = ["--bcrypt-cost=4", "--unsafe-no-fsync", "--log-level=panic"];
  const server = await startServer({ label: "etcd", command, prefix: [] }, flags);
  t.after(() => server.kill());
  const connect = (username: string): Client => {
    const client = new Client({ endpoints: [server.endpoint], auth: { username, password: "pw" } });
    t.after(() => client.close());
    return client;
  };
  const { auth } = connect("root");
  const ann = connect("ann");
  for (const name of ["root", "ann"]) await auth.userAdd(name, "pw");
  await auth.userGrantRole("root", "root");
  await auth.enable();

  const prng = new Prng(1);
  const draw = (endOf: (key: number) => number) => {
    const key = prng.between(1, KEYS);
    return { key: Uint8Array.of(key), rangeEnd: Uint8Array.of(endOf(key)) };
  };
  const granted = Array.from({ length: PERMISSIONS }, () =>
    draw((key) => key + prng.between(1, 4)),
  );
  for (const [at, permission] of granted.entries()) {
    // etcd inserts permissions in the order of their roles' names.
    const role = String(100 + at);
    await auth.roleAdd(role);
    await auth.roleGrantPermission(role, { type: "read", ...permission });
    await auth.userGrantRole("ann", role);
    const ranges = Array.from({ length: PROBES }, () => draw((key) => prng.between(1, key)));
    const verdicts = ranges.map((range) =>
      ann.call("/etcdserverpb.KV/Range", message([1, range.key], [2, range.rangeEnd])).then(
        () => "ok",
        ({ code }: EtcdError) => code,
      ),
    );
    const keys = new KeySet(granted.slice(0, at + 1));
    assert.deepEqual(
      ranges.map((range) => (keys.covers(range) ? "ok" : "PermissionDenied")),
      await Promise.all(verdicts),
    );
  }
});
