import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { FULL_TIER } from "../../base/testing/tier.ts";
import { clusterHistory, deletedObjects } from "../past.ts";
import { folderRange } from "../../remote-store/store.ts";
import {
  apply,
  below,
  byKeys,
  byNamespace,
  deleted,
  NAMESPACE,
  planOf,
  PREFIX,
  verdictOf,
} from "../testing/incident.ts";
import { MemoryStore, refusal, type Values } from "../testing/memory-store.ts";
import { endpointSlice, json, ownedBy, TERMINATING } from "../../kubernetes/testing/objects.ts";

const PLAIN = json("x");
const ENCRYPTED = "k8s:enc:aescbc:v1:one:";
const CLAIM = "persistentvolumeclaims";
const DEFINITIONS = "apiextensions.k8s.io/customresourcedefinitions";
const GONE = { [NAMESPACE]: json("n") };

const spec = (fields: object, uid = "x"): string => json(uid, {}, { spec: fields });
const owned = (type: string, ...uids: string[]): string => json("x", ownedBy(type, ...uids));
const versions = (...names: string[]) => spec({ versions: names.map((name) => ({ name })) });
const volume = (uid: string, persistentVolumeReclaimPolicy = "Retain") =>
  spec({ claimRef: { uid, namespace: "specs", name: uid }, persistentVolumeReclaimPolicy }, "v");

const webhook = (failurePolicy: string) =>
  json(
    "x",
    {},
    { webhooks: [{ failurePolicy, clientConfig: { service: { namespace: "b", name: "s" } } }] },
  );
const backend = (isReady: boolean) => ({
  "services/specs/b/s": PLAIN,
  "endpointslices/b/s-1": endpointSlice("s", isReady),
});
const address = (clusterIP: string, uid = "x") => spec({ clusterIP }, uid);
const widget = { "a.io/ws/specs/w": json("w", {}, { apiVersion: "a.io/v2" }) };
const claim = { [`${CLAIM}/specs/b`]: json("b") };
const CHANGES: [path: string, past: string | null, now: string | null, RegExp, others?: Values][] =
  [
    ["roles/specs/x", spec({ a: 1 }), spec({ a: 2 }), /^update$/],
    ["roles/specs/x", PLAIN, json("y"), /^another object has its name/],
    ["roles/specs/x", "garbage", PLAIN, /not an object/],
    ["roles/specs/x", PLAIN, "garbage", /^update$/],
    ["roles/specs/x", owned("Secret", "s"), PLAIN, /owner Secret s is gone/],
    ["roles/specs/x", null, PLAIN, /^delete$/],
    ["roles/specs/x", null, json("x", { finalizers: ["f"] }), /skip the finalizers f/],
    ["roles/gone/x", PLAIN, null, /namespace is gone.*--namespace gone/],
    ["leases/specs/x", spec({ a: 1 }), spec({ a: 2 }), /^managed$/],
    ["ranges/serviceips", spec({ a: 1 }), spec({ a: 2 }), /^managed$/],
    ["secrets/specs/x", ENCRYPTED, "k8s:enc:aescbc:v1:two:", /which no live value/],
    ["secrets/specs/x", ENCRYPTED, `${ENCRYPTED}new`, /were written later/],
    [
      "services/specs/specs/x",
      address("1"),
      address("2"),
      /address 1 is taken/,
      { "services/specs/b/y": address("1") },
    ],
    [
      "services/specs/specs/x",
      address("1"),
      spec({ clusterIP: "1", type: "NodePort" }),
      /^update$/,
    ],
    [
      "minions/a",
      spec({ podCIDRs: ["1/24"] }),
      null,
      /taken by the Node b/,
      { "minions/b": spec({ podCIDRs: ["1/24"] }) },
    ],
    [`${CLAIM}/specs/x`, PLAIN, spec({ volumeName: "v" }), /would lose its volume v/],
    ["persistentvolumes/v", volume("a"), volume("b"), /now belongs to the claim specs\/b/, claim],
    ["persistentvolumes/v", volume("a"), null, /^create$/],
    ["persistentvolumes/v", volume("a", "Delete"), null, /would delete it with its data/],
    ["persistentvolumes/v", volume("b", "Delete"), null, /^create$/, claim],
    [
      `${DEFINITIONS}/ws.a.io`,
      versions("v1"),
      versions("v1", "v2"),
      /no version v2, so .*ws\/specs\/w/,
      widget,
    ],
    [`${DEFINITIONS}/ws.a.io`, versions("v1"), versions("v1", "v2"), /^update$/],
    [`${DEFINITIONS}/ws.a.io`, versions("v1"), null, /^create .*undo --prefix \/k\/a.io\/ws\//],
    [`${DEFINITIONS}/ws.a.io`, null, versions("v2"), /still has objects/, widget],
    [
      "namespaces/b",
      null,
      PLAIN,
      /still has objects, such as \/k\/roles\/b\/x/,
      { "roles/b/x": PLAIN },
    ],
    ["namespaces/b", null, PLAIN, /^delete$/, { "serviceaccounts/b/default": PLAIN }],
    ["validatingwebhookconfigurations/w", webhook("Fail"), null, /Service b\/s is gone/],
    ["validatingwebhookconfigurations/w", webhook("Fail"), null, /no ready Pod/, backend(false)],
    ["validatingwebhookconfigurations/w", webhook("Fail"), null, /^create$/, backend(true)],
    ["validatingwebhookconfigurations/w", webhook("Ignore"), null, /^create$/],
    [
      "pods/specs/x",
      owned("batch/v1 Job", "j"),
      null,
      /owner \/k\/jobs\/specs\/j is gone/,
      { "jobs/specs/j": null },
    ],
  ];

test("a change, a creation and a cluster-scoped object are checked like a deletion", async () => {
  for (const [path, past, now, expected, others] of CHANGES) {
    const key = PREFIX + path;
    const first = { "namespaces/default": json("d"), "jobs/specs/j": json("j"), ...GONE };
    const store = new MemoryStore(
      below({ ...first, [path]: past }),
      below({ ...others, [path]: now }),
    );
    const plan = await planOf(store, byKeys(store, key));
    const verdict = await verdictOf(plan, key);
    assert.match(verdict, expected, `${path}: ${verdict}`);
    await apply(plan);
    assert.equal(store.values[key] ?? null, plan.writes === 1 ? past : now, path);
    const forced = await planOf(store, byKeys(store, key), { isForced: true });
    await apply(forced);
    assert.equal(store.values[key] ?? null, past, `${path} with force`);
  }
});

test("an object may depend on others of the same undo, and falls with them", async () => {
  const claim = { [`${CLAIM}/specs/a`]: spec({ volumeName: "v" }, "a") };
  const together = {
    ...GONE,
    ...claim,
    "persistentvolumes/v": volume("a", "Delete"),
    [`${DEFINITIONS}/ws.a.io`]: versions("v1"),
    "a.io/ws/specs/w": json("w"),
    "roles/specs/r": owned("a.io/v1 W", "w"),
  };
  const whole = deleted(together);
  assert.equal((await apply(await planOf(whole, byKeys(whole, PREFIX)))).written, 6);
  const renamed = deleted(together, { [`${CLAIM}/specs/a`]: json("new") });
  const plan = await planOf(renamed, byKeys(renamed, PREFIX));
  assert.match(
    await verdictOf(plan, `${PREFIX}persistentvolumes/v`),
    /would delete it with its data/,
  );
});

test("a claim falls with its volume, although it is checked first", async () => {
  const claim = `${PREFIX}${CLAIM}/specs/a`;
  const unreadable = volume("a").replace('"v1"', '"v1alpha1"');
  const store = deleted({
    [claim]: spec({ volumeName: "v" }, "a"),
    "persistentvolumes/v": unreadable,
  });
  const plan = await planOf(store, byKeys(store, PREFIX));
  assert.match(await verdictOf(plan, claim), /its volume v was deleted/);
});

test("keys of another program, and its stored manifests, are plain keys", async () => {
  const manifest = JSON.stringify({ apiVersion: "v1", kind: "Pod", metadata: { name: "a" } });
  const store = new MemoryStore(
    below({ "services/web/a": "1@7", "pods/b/a": manifest }),
    below({ "services/web/a": null, "pods/b/a": null }),
  );
  assert.equal((await apply(await planOf(store, byKeys(store, PREFIX)))).written, 2);
});

test("in another history, only an unchanged value proves that a key is the same", async () => {
  const secrets = { "secrets/specs/x": ENCRYPTED, "secrets/b/y": `${ENCRYPTED}y` };
  for (const [live, expected] of [
    ["y", /^create/],
    ["z", /of another cluster or history/],
  ] as const) {
    const store = deleted(secrets, { "secrets/b/y": ENCRYPTED + live });
    const key = `${PREFIX}secrets/specs/x`;
    assert.match(
      await verdictOf(await planOf(store, byKeys(store, key), { isForeign: true }), key),
      expected,
    );
  }
});

test("without a revision, each object comes back from before its own deletion", async () => {
  const marked = (uid: string, finalizers: string[]) => json(uid, { ...TERMINATING, finalizers });
  const store = new MemoryStore(
    ...[
      {
        ...GONE,
        "roles/specs/a": json("a"),
        "roles/specs/b": json("b"),
        "roles/specs/c": json("c"),
      },
      { "roles/specs/a": marked("a", ["1", "2"]) },
      { "roles/specs/a": marked("a", ["1"]), "roles/specs/b": spec({}, "b") },
      { "roles/specs/a": null, "roles/specs/c": marked("c", ["3"]) },
      { "roles/specs/b": null },
    ].map(below),
  );
  const selection = (await deletedObjects(store, folderRange(`${PREFIX}roles/`), PREFIX))!;
  const plan = await planOf(store, selection);
  assert.match(await verdictOf(plan, `${PREFIX}roles/specs/c`), /finalizers 3. To cancel.*--force/);
  await apply(plan);
  assert.equal(store.values[`${PREFIX}roles/specs/a`], json("a"));
  assert.equal(store.values[`${PREFIX}roles/specs/b`], spec({}, "b"));
  assert.equal((await planOf(store, selection, { isForced: true, onlyCreates: true })).writes, 0);
  await apply(await planOf(store, selection, { isForced: true }));
  assert.equal(store.values[`${PREFIX}roles/specs/c`], json("c"));
});

test("an undo of deletions says where a compaction has ended its search", async () => {
  const store = deleted({ "roles/specs/a": PLAIN });
  const history = store.history.bind(store);
  const cautionsOf = async () =>
    [...(await deletedObjects(store, folderRange(PREFIX), PREFIX))!.notes!.cautions].join();
  assert.equal(await cautionsOf(), "");
  store.history = (keys, _first, last, onEvent) => history(keys, 2, last, onEvent).then(() => 2);
  assert.match(await cautionsOf(), /compacted before revision 2/);
});

test("the values of a deleted range are read together, and scattered ones are found", async () => {
  const roles = (count: number, suffix: string): Values =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [`roles/b/${at}${suffix}`, PLAIN]));
  const scansFor = async (gone: Values, others: Values): Promise<number> => {
    const nulls = Object.fromEntries(Object.keys(gone).map((path) => [path, null]));
    const store = new MemoryStore(below({ ...gone, ...others }), below(nulls));
    const scan = store.scan.bind(store);
    let scans = 0;
    store.scan = (keys, revision) => {
      scans += 1;
      return scan(keys, revision);
    };
    const found = await clusterHistory(store, 2).deletions(folderRange(PREFIX), 1);
    assert.deepEqual(found.map(({ kv }) => kv.key).sort(), Object.keys(below(gone)).sort());
    return scans;
  };
  assert.equal(await scansFor(roles(500, ""), {}), 1);
  assert.ok((await scansFor(roles(40, ""), roles(500, "-stays"))) > 1, "the scan has ended early");
});

test("a restored object that the garbage collector deletes again is reported", async () => {
  const store = deleted({
    "secrets/specs/owner": json("owner"),
    "roles/specs/kept": owned("Secret", "owner"),
    "roles/specs/collected": json("y", ownedBy("Secret", "owner")),
  });
  const awaitControllers = async () => store.write(below({ "roles/specs/collected": null }));
  const result = await apply(await planOf(store, await byNamespace(store), { awaitControllers }));
  assert.equal(result.skipped.collected, 1);
  const again = await apply(await planOf(store, await byNamespace(store)));
  assert.equal(again.written, 1);
  assert.equal(again.skipped.collected, 0);
});

test("data comes before workloads, and an owner is written with its dependents", async () => {
  const transactions: Values[] = [
    { ...GONE, "serviceaccounts/specs/default": PLAIN },
    { "roles/specs/default": PLAIN, "serviceaccounts/specs/a": PLAIN },
    { "z.io/policies/specs/e": ENCRYPTED, "configmaps/specs/a": owned("z.io/v1 Policy", "e") },
    { [`${CLAIM}/specs/e`]: ENCRYPTED },
    { "statefulsets/specs/s": json("s"), [`${CLAIM}/specs/b`]: owned("apps/v1 StatefulSet", "s") },
    { "jobs/specs/j": PLAIN, "configmaps/specs/e": ENCRYPTED },
  ];
  const store = deleted(Object.assign({}, ...transactions) as Values);
  await apply({
    ...(await planOf(store, await byNamespace(store), { isForced: true })),
    txnOps: 2,
  });
  assert.deepEqual(
    store.commits,
    transactions.map((each) => Object.keys(below(each)).join("")),
  );
});

test("each transaction repeats the checks, and compares its Namespace", async () => {
  const objects = {
    "services/specs/specs/s": spec({ clusterIP: "1" }),
    "secrets/specs/s": ENCRYPTED,
  };
  const races: [meanwhile: Values, isAfterCheck: boolean, RegExp][] = [
    [{ [NAMESPACE]: json("n", TERMINATING) }, true, /^0 0 .*is terminating/],
    [{ [NAMESPACE]: json("new") }, true, /^0 0 .*was made again/],
    [{ [NAMESPACE]: null }, true, /^0 0 .*namespace is gone/],
    [{ [NAMESPACE]: json("n", { labels: {} }) }, true, /^2 0 null/],
    [{ "services/specs/specs/s": PLAIN }, true, /^1 0 null/],
    [{ "services/specs/b/s": spec({ clusterIP: "1" }) }, false, /^0 0 .*address 1 is taken/],
    [{ "secrets/b/y": "k8s:enc:aescbc:v1:two:" }, false, /^0 0 .*no live value/],
  ];
  for (const [meanwhile, isAfterCheck, expected] of races) {
    const witness = { "secrets/b/y": ENCRYPTED };
    const store = deleted({ ...objects, ...witness }, witness);
    const plan = await planOf(store, await byNamespace(store));
    store.beforeTxn = () => {
      store.beforeTxn = () => {};
      store.write(below(meanwhile));
    };
    if (!isAfterCheck) store.beforeTxn([]);
    const { written, uncertain, error } = await apply(plan);
    assert.match(`${written} ${uncertain} ${error}`, expected);
  }
});

test(
  "interrupted undos end with exactly the namespace, and never write an orphan",
  FULL_TIER,
  async () => {
    const others = [
      "services/specs/b/specs",
      "a.io/specs/x",
      "roles/specs-2/x",
      "health",
      "configmaps/specs/kube-root-ca.crt",
    ];
    const staying = { [`${DEFINITIONS}/ws.a.io`]: PLAIN, "namespaces/default": json("default") };
    const types = {
      roles: "rbac.authorization.k8s.io/v1 Role",
      "a.io/ws": "a.io/v1 W",
      jobs: "batch/v1 Job",
      "services/specs": "Service",
    };
    const resources = fc.constantFrom(...(Object.keys(types) as (keyof typeof types)[]));
    const graphs = fc.array(fc.tuple(resources, fc.array(fc.nat(9), { maxLength: 3 })), {
      maxLength: 12,
    });
    const property = fc.property(graphs, fc.nat(6), fc.nat(3), async (graph, ops, failsAt) => {
      const paths = graph.map(([resource], at) => `${resource}/specs/${99 - at}`);
      const owners = graph.map(([, all], at) => all.filter((each) => each < at));
      const referenceTo = (at: number) =>
        (ownedBy(types[graph[at]![0]], `${99 - at}`) as { ownerReferences: object[] })
          .ownerReferences;
      const objects = Object.fromEntries(
        paths.map((path, at) => [
          path,
          json(`${99 - at}`, { ownerReferences: owners[at]!.flatMap(referenceTo) }),
        ]),
      );
      const store = deleted(
        { ...GONE, ...objects, ...Object.fromEntries(others.map((path) => [path, PLAIN])) },
        staying,
      );
      store.opsMax = ops + 2;
      store.beforeTxn = () => {
        if (store.commits.length === failsAt) throw refusal("unavailable", 14);
      };
      await apply(await planOf(store, await byNamespace(store)));
      store.beforeTxn = () => {};
      assert.equal((await apply(await planOf(store, await byNamespace(store)))).error, null);
      assert.deepEqual(store.values, below({ ...GONE, ...staying, ...objects }));
      const writtenAt = (path: string): number =>
        store.states.at(-1)!.get(PREFIX + path)!.modRevision;
      for (const [at, path] of paths.entries()) {
        for (const owner of [NAMESPACE, ...owners[at]!.map((each) => paths[each]!)])
          assert.ok(writtenAt(owner) <= writtenAt(path));
      }
    });
    await fc.assert(property);
  },
);

test("a compaction after the preview does not stop an undo of objects", async () => {
  const definition = { [`${DEFINITIONS}/ws.a.io`]: versions("v1") };
  const store = deleted({ "a.io/ws/specs/w": PLAIN }, definition);
  const plan = await planOf(store, await byNamespace(store));
  const scan = store.scan.bind(store);
  store.scan = (keys, revision) => {
    if (revision === 1) throw refusal("etcdserver: mvcc: required revision has been compacted", 11);
    return scan(keys, revision);
  };
  assert.equal((await apply(plan)).written, 1);
});
