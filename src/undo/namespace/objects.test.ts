import assert from "node:assert/strict";
import { test } from "node:test";
import {
  apply,
  below,
  byNamespace,
  deleted,
  NAMESPACE,
  planOf,
  PREFIX,
  verdictOf,
} from "../testing/incident.ts";
import { MemoryStore, type Values } from "../testing/memory-store.ts";
import { json, ownedBy, TERMINATING } from "../../kubernetes/testing/objects.ts";

const GONE = { [NAMESPACE]: json("n") };
const named = (name: string): string => json(name, { name, namespace: "specs" });

test("a namespace has objects below every prefix, except those of another cluster", async () => {
  const objects = {
    "/openshift.io/routes/specs/web": named("web"),
    "/openshift.io/templates/specs/hidden": "k8s:enc:aescbc:v1:one:",
    "b.io/b.io/flunders/specs/f": named("f"),
  };
  const plain = { "/app/routes/specs/web": "text", "/flat": "text" };
  const live = { "/openshift.io/templates/b/y": "k8s:enc:aescbc:v1:one:y" };
  const store = deleted({ ...GONE, ...objects, ...plain, ...live }, live);
  await apply(await planOf(store, await byNamespace(store)));
  assert.deepEqual(
    store.values,
    below({ "namespaces/default": json("default"), ...GONE, ...objects, ...live }),
  );

  const tenant = { "/tenant/namespaces/specs": json("t"), "/tenant/roles/specs/r": named("r") };
  const shared = deleted({ ...GONE, ...objects, ...tenant });
  const plan = await planOf(shared, await byNamespace(shared));
  assert.match(
    await verdictOf(plan, "/openshift.io/routes/specs/web"),
    /may belong to another cluster/,
  );
  assert.match(await verdictOf(plan, "/tenant/roles/specs/r"), /^nothing/);
});

test("a namespace that was made again is filled only on request, and without orphans", async () => {
  const past = {
    ...GONE,
    "serviceaccounts/specs/default": json("old"),
    "deployments/specs/d": json("d"),
    "secrets/specs/of-d": json("s", ownedBy("apps/v1 Deployment", "d")),
    "secrets/specs/free": json("f"),
  };
  const store = deleted(past, {
    [NAMESPACE]: json("new"),
    "serviceaccounts/specs/default": json("new"),
    "deployments/specs/d": json("new"),
  });
  await assert.rejects(byNamespace(store), /another UID.*add --only-create/);
  const plan = await planOf(store, await byNamespace(store, 1, true), { onlyCreates: true });
  const reasons = plan.notes.leftOut.map(({ kv, reason }) => `${kv.key}: ${reason}`);
  assert.match(
    reasons.join("\n"),
    /^.*specs\/d: another object.*\n.*of-d: its owner .*specs\/d is gone.*$/,
  );
  await apply(plan);
  assert.deepEqual(store.commits, [`${PREFIX}secrets/specs/free`]);
});

test("a namespace is refused at a revision at which it was not active", async () => {
  for (const [value, error] of [
    [null, /did not exist at revision 1/],
    [json("n", TERMINATING), /already terminating/],
  ] as const) {
    await assert.rejects(byNamespace(deleted({ [NAMESPACE]: value })), error);
  }
});

test("objects that went before their namespace are named, however long before", async () => {
  const noise = Array.from({ length: 600 }, (_, at): Values => ({ "leases/b/l": json(`${at}`) }));
  const first = { ...GONE, "roles/specs/old": json("o"), "roles/b/other": json("o") };
  const second = {
    "secrets/specs/a": json("a"),
    "secrets/specs/of-a": json("b", ownedBy("Secret", "a")),
    "secrets/specs/held": json("h"),
    "secrets/specs/again": json("g"),
    "jobs/specs/of-cron": json("j", ownedBy("batch/v1 CronJob", "c")),
    "events/specs/e": json("e"),
  };
  const store = new MemoryStore(
    ...[
      first,
      { "roles/specs/old": null, "roles/b/other": null },
      second,
      { "secrets/specs/a": json("a", TERMINATING) },
      { "secrets/specs/a": json("a", { ...TERMINATING, finalizers: [] }) },
      {
        ...Object.fromEntries(Object.keys(second).map((path) => [path, null])),
        "secrets/specs/held": json("h", TERMINATING),
      },
      ...noise,
      { [NAMESPACE]: null, "secrets/specs/held": null },
      { "secrets/specs/again": json("g") },
    ].map(below),
  );
  const plan = await planOf(store, await byNamespace(store, 606));
  const reason = "it was deleted before its namespace. To include it, add --to-revision 3";
  assert.deepEqual(
    plan.notes.leftOut.map((each) => [each.kv.key, each.reason]),
    ["a", "of-a"].map((name) => [`${PREFIX}secrets/specs/${name}`, reason]),
  );
  assert.match(
    [...plan.notes.cautions].join("\n"),
    /^\/k\/roles\/specs\/old was deleted earlier.*--to-revision 1 .*$/,
  );
  await apply(plan);
  assert.equal(store.values[`${PREFIX}secrets/specs/held`], json("h"));
});

test("an earlier deletion is named also if another object has the name now", async () => {
  const store = new MemoryStore(
    ...[
      { "namespaces/default": json("default"), ...GONE, "roles/specs/a": json("old") },
      { "roles/specs/a": null },
      { [NAMESPACE]: null },
      { [NAMESPACE]: json("again"), "roles/specs/a": json("new") },
    ].map(below),
  );
  const plan = await planOf(store, await byNamespace(store, 2, true), { onlyCreates: true });
  assert.match(await verdictOf(plan, `${PREFIX}roles/specs/a`), /deleted before its namespace/);
});
