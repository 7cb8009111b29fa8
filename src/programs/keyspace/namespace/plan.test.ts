import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { MemoryStore, refusal, type Values } from "../testing/memory-store.ts";
import { json, ownedBy, TERMINATING } from "../testing/objects.ts";
import { applyUndo } from "../undo-apply.ts";
import type { UndoPlan } from "../undo-plan.ts";
import { type NamespaceUndo, planNamespaceUndo } from "./plan.ts";

const [NAMESPACE, PLAIN, ENCRYPTED] = ["/namespaces/specs", json("x"), "k8s:enc:aescbc:v1:"];
const ignore = (): void => {};
const spec = (fields: object, uid = "x"): string => json(uid, {}, { spec: fields });
const status = (fields: object): string => json("x", {}, { status: fields });
const owned = (kind: string, ...uids: string[]): string => json("x", ownedBy(kind, ...uids));

/** A cluster that had the namespace `specs` with `past` at revision 1, and now has only `now`. */
function deleted(past: Values, now: Values = {}): MemoryStore {
  const all = { [NAMESPACE]: json("n"), ...past };
  return new MemoryStore(all, Object.fromEntries(Object.keys(all).map((key) => [key, null])), now);
}

function planOf(store: MemoryStore) {
  const { signal } = new AbortController();
  const undo: NamespaceUndo = {
    store,
    signal,
    prefix: "/",
    name: "specs",
    revision: 1,
    past: (keys) => store.scan(keys, 1),
  };
  return planNamespaceUndo(undo, ignore);
}

function apply(plan: UndoPlan) {
  return applyUndo(plan, {
    onStart: ignore,
    onProgress: ignore,
    onSkip: ignore,
    confirmSplit: assert.fail,
  });
}

const [CREATE, AGAIN, SERVICE, CLAIM] = [
  /^"create"$/,
  /^"madeAgain"$/,
  "services/specs",
  "persistentvolumeclaims",
];
const rollout = (number: string) => ({
  annotations: { "deployment.kubernetes.io/revision": number },
});
const replicaSet = (number: string, kind = "Deployment") =>
  json("x", { ...ownedBy(kind, "d"), ...rollout(number) });
const deployment = (paused: boolean) => ({
  "/deployments/specs/d": json("d", rollout("2"), { spec: { paused } }),
});
const rival = (fields: object) => ({ "/services/specs/b/s": spec(fields) });
const volume = (value: string) => ({ "/persistentvolumes/v": value });
const BOUND = spec({ volumeName: "v" });
const definition = (value: string) => ({
  "/apiextensions.k8s.io/customresourcedefinitions/ws.a.io": value,
});
const tenant = (uid: string, metadata = {}) => ({
  "/a.io/tenants/t": json(uid, metadata, { kind: "Tenant" }),
});
const DYING = { "/secrets/specs/o": json("o", TERMINATING) };
const ALIVE = { "/secrets/specs/p": json("p") };

/** The verdict on the object `x`, followed by the cautions. */
const VERDICTS: [resource: string, value: string, RegExp, past?: Values, now?: Values][] = [
  ["events", PLAIN, AGAIN],
  ["leases", PLAIN, AGAIN],
  ["configmaps", PLAIN, CREATE],
  ["configmaps", `${PLAIN}@7`, /limited time/],
  ["configmaps", json("x", TERMINATING), /already being deleted/],
  ["configmaps", PLAIN, /^"exists"$/, {}, { "/configmaps/specs/x": spec({}) }],
  ["configmaps", PLAIN, /another object/, {}, { "/configmaps/specs/x": json("y") }],
  ["secrets", ENCRYPTED, /^"create",the secrets are encrypted/],
  ["secrets", ENCRYPTED, /^"exists"$/, {}, { "/secrets/specs/x": `${ENCRYPTED}2` }],
  ["pods", owned("Job", "j"), AGAIN],
  ["pods", json("x", { ownerReferences: [{ uid: "p" }] }), /^"create",the Pod x has no/, ALIVE],
  ["pods", status({ phase: "Succeeded" }), CREATE],
  ["pods", status({ phase: "Failed" }), CREATE],
  ["pods", ENCRYPTED, /controller is unknown/],
  ["jobs", status({ conditions: [{ type: "Complete", status: "True" }] }), CREATE],
  ["jobs", status({ conditions: [{ type: "Failed", status: "True" }] }), CREATE],
  ["jobs", status({ conditions: [{ type: "Failed", status: "False" }] }), /run again/],
  ["jobs", status({ conditions: [{ type: "Suspended", status: "True" }] }), /run again/],
  ["replicasets", replicaSet("2"), AGAIN, deployment(false)],
  ["replicasets", replicaSet("1"), CREATE, deployment(false)],
  ["replicasets", replicaSet("2"), CREATE, deployment(true)],
  ["replicasets", replicaSet("2", "Rollout"), CREATE, deployment(false)],
  ["replicasets", replicaSet("2"), CREATE, { "/deployments/specs/d": json("d") }],
  ["replicasets", owned("Deployment", "d"), CREATE, deployment(false)],
  ["endpointslices", owned("Service", "s"), AGAIN],
  ["replicasets", replicaSet("2"), /owner Deployment d is gone/],
  ["roles", owned("Unknown", "u"), CREATE],
  ["endpointslices", PLAIN, CREATE],
  [
    "services/endpoints",
    PLAIN,
    AGAIN,
    { "/services/specs/specs/x": spec({ selector: { a: "b" } }) },
  ],
  ["services/endpoints", PLAIN, CREATE, { "/services/specs/specs/x": spec({}) }],
  [SERVICE, spec({ clusterIP: "1" }), CREATE, {}, rival({ clusterIP: "2" })],
  [SERVICE, spec({ clusterIP: "None", ports: [{}] }), CREATE, {}, rival({ clusterIP: "None" })],
  [
    SERVICE,
    spec({ clusterIPs: ["1", "2"] }),
    /address 2 is taken.* b\/s/,
    {},
    rival({ clusterIP: "2" }),
  ],
  [
    SERVICE,
    spec({ ports: [{ nodePort: 3 }] }),
    /port 3 is taken/,
    {},
    rival({ healthCheckNodePort: 3 }),
  ],
  [SERVICE, spec({ ports: [{ nodePort: 3 }] }), /^"create",Kubernetes reserves/],
  [SERVICE, spec({ type: "LoadBalancer" }), /^"create",.*external address\.$/],
  [CLAIM, PLAIN, CREATE],
  [CLAIM, BOUND, /volume v was deleted/, volume(PLAIN)],
  [CLAIM, BOUND, /volume v was deleted/, {}, volume(json("v", TERMINATING))],
  [CLAIM, BOUND, CREATE, {}, volume(spec({ claimRef: { uid: "x" } }))],
  [CLAIM, BOUND, /now belongs to/, {}, volume(spec({ claimRef: { uid: "y" } }))],
  [
    CLAIM,
    BOUND,
    /^"create",.*may be gone/,
    {},
    volume(spec({ persistentVolumeReclaimPolicy: "Delete" })),
  ],
  [CLAIM, owned("Pod", "p"), AGAIN, { "/pods/specs/p": json("p", ownedBy("Job", "j")) }],
  [CLAIM, owned("Pod", "p"), /^"create"/, { "/pods/specs/p": json("p") }],
  ["a.io/ws", PLAIN, CREATE],
  ["a.io/ws", PLAIN, CREATE, definition(PLAIN), definition(json("new"))],
  ["a.io/ws", PLAIN, /definition ws.a.io was deleted/, definition(PLAIN)],
  ["a.io/ws", PLAIN, /definition/, definition(PLAIN), definition(json("x", TERMINATING))],
  ["roles", owned("Any", "o"), /owner \/secrets\/specs\/o is gone/, DYING],
  ["roles", owned("Any", "l"), /is gone/, { "/leases/specs/l": json("l") }],
  ["roles", owned("Any", "p", "o"), CREATE, { ...DYING, ...ALIVE }, ALIVE],
  ["roles", owned("Any", "x"), CREATE],
  ["roles", owned("Tenant", "t"), CREATE, tenant("t"), tenant("t")],
  ["roles", owned("Tenant", "t"), /owner \/a.io\/tenants\/t is gone/, tenant("t")],
  ["roles", owned("Tenant", "t"), /is gone/, tenant("t"), tenant("new")],
  ["roles", owned("Tenant", "t"), /is gone/, tenant("t"), tenant("t", TERMINATING)],
];

test("each object comes back, is left to its controller, or is reported", async () => {
  for (const [resource, value, expected, past, now] of VERDICTS) {
    const key = `/${resource}/specs/x`;
    const store = deleted({ ...past, [key]: value }, now);
    const { plan, verdicts, cautions } = await planOf(store);
    const [, verdict] = [...verdicts].find(([{ kv }]) => kv.key === key)!;
    assert.match([JSON.stringify(verdict), ...cautions].join(), expected, `${key} ${value}`);
    assert.equal(
      plan.counts.create,
      [...verdicts.values()].filter((each) => each === "create").length,
    );
    await apply(plan);
    assert.equal(store.values[key], verdict === "create" ? value : now?.[key]);
  }
});

test("data comes before workloads, and an owner is written with its dependents", async () => {
  const transactions: Values[] = [
    { [NAMESPACE]: json("n"), "/serviceaccounts/specs/default": PLAIN },
    { "/roles/specs/default": PLAIN, "/serviceaccounts/specs/a": PLAIN },
    { "/z.io/policies/specs/e": ENCRYPTED, "/configmaps/specs/a": owned("Policy", "e") },
    { [`/${CLAIM}/specs/e`]: ENCRYPTED },
    { "/statefulsets/specs/s": json("s"), [`/${CLAIM}/specs/b`]: owned("StatefulSet", "s") },
    { "/jobs/specs/j": PLAIN, "/configmaps/specs/e": ENCRYPTED },
  ];
  const store = deleted(Object.fromEntries(transactions.flatMap((each) => Object.entries(each))));
  await apply({ ...(await planOf(store)).plan, txnOps: 2 });
  assert.deepEqual(
    store.commits,
    transactions.map((each) => Object.keys(each).join("")),
  );
});

test("a namespace that is not the deleted one is refused, also after the preview", async () => {
  const service = { "/services/specs/specs/s": spec({ clusterIP: "1" }) };
  const refused: [Values, Values, RegExp][] = [
    [{}, { [NAMESPACE]: json("n", TERMINATING) }, /is terminating/],
    [{}, { [NAMESPACE]: json("new") }, /another UID.*--to-revision 1/],
    [{ [NAMESPACE]: ENCRYPTED }, { [NAMESPACE]: `${ENCRYPTED}2` }, /an encrypted UID/],
    [{ [NAMESPACE]: null }, {}, /did not exist at revision 1/],
    [{ [NAMESPACE]: json("n", TERMINATING) }, {}, /already terminating/],
    [{ [NAMESPACE]: owned("Tenant", "t"), ...tenant("t") }, {}, /Bring that key back first/],
  ];
  for (const [past, now, error] of refused) await assert.rejects(planOf(deleted(past, now)), error);
  const races: [Values, RegExp][] = [
    [{ [NAMESPACE]: json("n", TERMINATING) }, /^0 0 .*is terminating/],
    [{ [NAMESPACE]: json("new") }, /^0 0 .*another UID/],
    [{ [NAMESPACE]: null }, /^0 0 .*deleted during the undo/],
    [{ [NAMESPACE]: json("n"), ...rival({ clusterIP: "1" }) }, /^0 0 .*address 1 is taken/],
    [{ [NAMESPACE]: json("n", { labels: {} }) }, /^1 0 null/],
    [{ "/services/specs/specs/s": PLAIN }, /^0 0 null/],
  ];
  for (const [meanwhile, expected] of races) {
    const store = deleted(service, { [NAMESPACE]: json("n") });
    store.beforeTxn = () => {
      store.beforeTxn = ignore;
      store.write(meanwhile);
    };
    const { written, uncertain, error } = await apply((await planOf(store)).plan);
    assert.match(`${written} ${uncertain} ${error}`, expected);
  }
});

test("interrupted undos end with exactly the namespace, and never write an orphan", async () => {
  const others = [
    "/services/specs/b/specs",
    "/a.io/specs/x",
    "/roles/specs-2/x",
    "/health",
    "/configmaps/specs/kube-root-ca.crt",
  ];
  const resources = fc.constantFrom("roles", "roles-2", "a.io/ws", "jobs", SERVICE);
  const graphs = fc.array(fc.tuple(resources, fc.array(fc.nat(9), { maxLength: 3 })), {
    maxLength: 12,
  });
  const property = fc.asyncProperty(graphs, fc.nat(6), fc.nat(3), async (graph, ops, failsAt) => {
    const keys = graph.map(([resource], at) => `/${resource}/specs/${99 - at}`);
    const owners = graph.map(([, all], at) =>
      all.filter((each) => each < at).map((each) => keys[each]!),
    );
    const objects = Object.fromEntries(
      keys.map((key, at) => [key, json(key, ownedBy("O", ...owners[at]!))]),
    );
    const store = deleted({ ...objects, ...Object.fromEntries(others.map((key) => [key, PLAIN])) });
    store.opsMax = ops + 2;
    store.beforeTxn = () => {
      if (store.commits.length === failsAt) throw refusal("unavailable", 14);
    };
    await apply((await planOf(store)).plan);
    store.beforeTxn = ignore;
    assert.equal((await apply((await planOf(store)).plan)).error, null);
    assert.deepEqual(store.values, { [NAMESPACE]: json("n"), ...objects });
    const writtenAt = (key: string): number => store.states.at(-1)!.get(key)!.modRevision;
    for (const [at, key] of keys.entries()) {
      for (const owner of [NAMESPACE, ...owners[at]!])
        assert.ok(writtenAt(owner) <= writtenAt(key));
    }
  });
  await fc.assert(property);
});
