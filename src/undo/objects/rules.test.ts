// Each case is run by key, by prefix and by namespace, and must have the same verdict in all three.

import assert from "node:assert/strict";
import { test } from "node:test";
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
import type { Values } from "../testing/memory-store.ts";
import {
  endpointSlice,
  field,
  json,
  ownedBy,
  TERMINATING,
} from "../../kubernetes/testing/objects.ts";

/** The object `x` of a resource, its verdict with the cautions, and the objects that stay. */
type Case = [resource: string, value: string, verdict: RegExp, others?: Values, past?: Values];

const PLAIN = json("x");
const CREATE = /^create$/;
const MANAGED = /^managed/;
const SERVICE = "services/specs";
const CLAIM = "persistentvolumeclaims";
const DEFINITION = "apiextensions.k8s.io/customresourcedefinitions/ws.a.io";

const spec = (fields: object, uid = "x"): string => json(uid, {}, { spec: fields });
const status = (fields: object): string => json("x", {}, { status: fields });
const owned = (type: string, ...uids: string[]): string => json("x", ownedBy(type, ...uids));
const inVersion = (apiVersion: string): string => json("x", {}, { apiVersion });
const encrypted = (key: string, data = "old"): string => `k8s:enc:${key}:${data}`;

/** `others` are written after the deletion. `past` were there before it too. */
async function check(cases: readonly Case[]): Promise<void> {
  for (const [resource, value, expected, others = {}, past = {}] of cases) {
    const key = `${PREFIX}${resource}/specs/x`;
    for (const way of ["key", "prefix", "namespace"]) {
      const store = deleted({ ...past, [key]: value }, { ...past, ...others });
      const selection =
        way === "namespace"
          ? await byNamespace(store)
          : byKeys(store, way === "key" ? key : key.slice(0, -1));
      const plan = await planOf(store, selection, { onlyCreates: true });
      const verdict = await verdictOf(plan, key);
      assert.match(verdict, expected, `${key} by ${way}: ${value}: ${verdict}`);
      assert.equal((await apply(plan)).error, null);
      assert.equal(store.values[key], verdict.startsWith("create") ? value : below(others)[key]);
    }
  }
}

test("an encrypted value needs a live value of its resource with the same provider and key", () => {
  const live = (value: string, resource = "secrets") => ({ [`${resource}/b/y`]: value });
  const kmsV2 = (id: string, data: string) =>
    encrypted("kms:v2:vault", field(1, data) + field(2, id));
  const providers = [
    "aescbc:v1:one",
    "aesgcm:v1:one",
    "secretbox:v1:one",
    "kms:v1:one",
    "aescbc:v1:one2",
  ];
  const pairs = providers.flatMap((past) =>
    providers.map((now): Case => {
      const verdict =
        past === now
          ? /^create \| the secrets are encrypted/
          : /which no live value of secrets uses/;
      return ["secrets", encrypted(past), verdict, {}, live(encrypted(now, "other"))];
    }),
  );
  const one = encrypted("aescbc:v1:one");
  return check([
    ...pairs,
    ["secrets", kmsV2("1", "a"), /^create/, {}, live(kmsV2("1", "b"))],
    ["secrets", kmsV2("1", "a"), /key id 1", which no live/, live(kmsV2("2", "a"))],
    ["secrets", one, /"aescbc one", which no live value/],
    ["secrets", one, /which no live value/, live(one, "configmaps")],
    ["secrets", one, /which no live value/, live(PLAIN)],
    ["secrets", one, /^it is encrypted .* were written later/, live(one)],
    ["configmaps", one, /^create/, { "configmaps/a/y": PLAIN }, live(one, "configmaps")],
    ["secrets", PLAIN, /not encrypted, but all live values are/, live(one)],
    ["secrets", PLAIN, CREATE, { "secrets/a/y": one, ...live(PLAIN) }],
    ["roles", PLAIN, CREATE, live(one)],
    ["pods", one, /controller is unknown/, {}, live(one, "pods")],
    ["secrets", "garbage", /not an object that the API server can decode/],
    ["secrets", "k8s\0\n\x7f", /not an object that the API server can decode/],
  ]);
});

test("a custom resource needs a definition that fits it", () => {
  const defined = (fields: object = {}, metadata = {}, storedVersions = ["v1"]) => ({
    [DEFINITION]: json("d", metadata, {
      spec: { scope: "Namespaced", names: { kind: "Any" }, versions: [{ name: "v1" }], ...fields },
      status: { storedVersions },
    }),
  });
  const both = { versions: [{ name: "v1alpha1" }, { name: "v1" }] };
  const webhook = { webhookClientConfig: { service: { namespace: "b", name: "convert" } } };
  const aggregated = (service: object | null) => ({
    "apiregistration.k8s.io/apiservices/v1.a.io": spec({ service }),
  });
  const secret = encrypted("aesgcm:v1:one");
  const oldDefinition = { ...defined(both, {}, ["v1alpha1"]), "a.io/ws/b/y": secret };
  return check([
    ["a.io/ws", inVersion("a.io/v1"), CREATE, defined()],
    ["a.io/ws", inVersion("a.io/v1alpha1"), /ws.a.io now has no version v1alpha1/, defined()],
    ["a.io/ws", inVersion("a.io/v1alpha1"), /^create .*does not list v1alpha1/, defined(both)],
    ["a.io/ws", PLAIN, /has the scope Cluster/, defined({ scope: "Cluster" })],
    ["a.io/ws", PLAIN, /has the kind Other/, defined({ names: { kind: "Other" } })],
    ["a.io/ws", PLAIN, /definition is gone.*skeinctl undo \/k\/apiextensions/],
    ["a.io/ws", PLAIN, /definition is being deleted/, defined({}, TERMINATING)],
    ["a.io/ws", PLAIN, /b\/convert, which is gone/, defined({ ...both, conversion: webhook })],
    [
      "a.io/ws",
      PLAIN,
      CREATE,
      { ...defined({ ...both, conversion: webhook }), [`${SERVICE}/b/convert`]: PLAIN },
    ],
    ["a.io/ws", PLAIN, CREATE, aggregated({ name: "api" })],
    ["a.io/ws", PLAIN, /definition is gone/, aggregated(null)],
    ["a.io/ws", secret, /has no version v1alpha1/, defined(), oldDefinition],
    ["a.io/ws", secret, /^create/, {}, oldDefinition],
  ]);
});

test("an object that must be converted needs a webhook that answers", () => {
  const defined = (clientConfig: object) => ({
    [DEFINITION]: spec({
      versions: [{ name: "v1alpha1" }, { name: "v1", storage: true }],
      conversion: { strategy: "Webhook", webhook: { clientConfig } },
    }),
  });
  const behindService = (ready: boolean) => ({
    ...defined({ service: { namespace: "b", name: "convert" } }),
    [`${SERVICE}/b/convert`]: PLAIN,
    "endpointslices/b/convert-1": endpointSlice("convert", ready),
    "endpointslices/b/other-1": endpointSlice("other", true),
  });
  const old = inVersion("a.io/v1alpha1");
  return check([
    ["a.io/ws", old, /b\/convert, which has no ready Pod/, behindService(false)],
    ["a.io/ws", old, CREATE, behindService(true)],
    ["a.io/ws", inVersion("a.io/v1"), CREATE, behindService(false)],
    ["a.io/ws", old, /at a URL, which the undo cannot check/, defined({ url: "https://a.io" })],
    ["a.io/ws", inVersion("a.io/v1"), CREATE, defined({ url: "https://a.io" })],
  ]);
});

test("a token needs its ServiceAccount", () => {
  const annotations = {
    "kubernetes.io/service-account.name": "ci",
    "kubernetes.io/service-account.uid": "old",
  };
  const token = json("x", { annotations }, { type: "kubernetes.io/service-account-token" });
  const account = (uid: string) => ({ "serviceaccounts/specs/ci": json(uid) });
  return check([
    ["secrets", token, CREATE, {}, account("old")],
    ["secrets", token, /owner ServiceAccount ci is gone/, account("new")],
    ["secrets", json("x", { annotations }, { type: "Opaque" }), CREATE],
  ]);
});

test("a built-in kind in an alpha or beta version needs a live value of that version", () => {
  const live = (apiVersion: string) => ({ "roles/b/y": inVersion(apiVersion) });
  return check([
    [
      "roles",
      inVersion("r/v1alpha3"),
      /stored as r\/v1alpha3, but the live roles as r\/v1/,
      live("r/v1"),
    ],
    ["roles", inVersion("r/v1beta1"), /no live value shows/],
    [
      "roles",
      inVersion("r/v1beta1"),
      CREATE,
      { "roles/a/y": inVersion("r/v1"), ...live("r/v1beta1") },
    ],
    ["roles", inVersion("r/v1"), /but the live roles as r\/v1beta1/, live("r/v1beta1")],
    ["roles", inVersion("r/v1"), CREATE, live("r/v2")],
  ]);
});

test("a Service needs its addresses and ports, and a claim its volume", () => {
  const rival = (fields: object) => ({ [`${SERVICE}/b/s`]: spec(fields) });
  const reserved = (name: string) => ({
    "ipaddresses/10.0.0.1": spec({ parentRef: { namespace: "specs", name } }),
  });
  const range = (name: string, text: string) => ({
    [`ranges/${name}`]: json("", {}, { range: text }),
  });
  const volume = (value: string) => ({ "persistentvolumes/v": value });
  const address = spec({ clusterIP: "10.0.0.1" });
  const port = spec({ ports: [{ nodePort: 3 }] });
  const bound = spec({ volumeName: "v" });
  return check([
    [SERVICE, address, CREATE, rival({ clusterIP: "10.0.0.2" })],
    [SERVICE, spec({ clusterIP: "None", ports: [{}] }), CREATE, rival({ clusterIP: "None" })],
    [
      SERVICE,
      spec({ clusterIPs: ["1", "2"] }),
      /address 2 is taken.* b\/s/,
      rival({ clusterIP: "2" }),
    ],
    [SERVICE, port, /port 3 is taken/, rival({ healthCheckNodePort: 3 })],
    [
      SERVICE,
      spec({ healthCheckNodePort: 3 }),
      /port 3 is taken/,
      rival({ ports: [{ nodePort: 3 }] }),
    ],
    [SERVICE, port, /^create \| Kubernetes reserves/, range("servicenodeports", "3-3")],
    [SERVICE, port, /port 3 is outside of 4-9/, range("servicenodeports", "4-9")],
    [SERVICE, address, /is reserved for specs\/y/, reserved("y")],
    [SERVICE, address, CREATE, reserved("x")],
    [SERVICE, address, /outside of 10.0.1.0/, range("serviceips", "10.0.1.0/24")],
    [
      SERVICE,
      address,
      /outside of 10.0.1.0/,
      { "servicecidrs/a": spec({ cidrs: ["10.0.1.0/24"] }) },
    ],
    [
      SERVICE,
      address,
      CREATE,
      { "servicecidrs/a": spec({ cidrs: ["fd00::/108", "10.0.0.0/23"] }) },
    ],
    [SERVICE, spec({ type: "LoadBalancer" }), /^create .*external address\.$/],
    [CLAIM, PLAIN, CREATE],
    [CLAIM, bound, /volume v was deleted/],
    [CLAIM, bound, /volume v was deleted/, volume(json("v", TERMINATING))],
    [CLAIM, bound, CREATE, volume(spec({ claimRef: { uid: "x" } }))],
    [CLAIM, bound, /now belongs to/, volume(spec({ claimRef: { uid: "y" } }))],
    [
      CLAIM,
      bound,
      /now belongs to the claim b\/y/,
      volume(spec({ claimRef: { namespace: "b", name: "y" } })),
    ],
    [
      CLAIM,
      bound,
      /^create .*may be gone/,
      volume(spec({ persistentVolumeReclaimPolicy: "Delete" })),
    ],
  ]);
});

test("an object needs an owner that is not being deleted", () => {
  const tenant = (uid: string, metadata = {}) => ({ "a.io/tenants/t": json(uid, metadata) });
  const secrets = { "secrets/specs/o": json("o", TERMINATING), "secrets/specs/p": json("p") };
  const oddPlural = {
    [DEFINITION]: spec({ group: "a.io", names: { kind: "Widget", plural: "ws" } }),
  };
  const account = { "serviceaccounts/specs/s": encrypted("aesgcm:v1:one") };
  return check([
    ["roles", owned("Secret", "o"), /owner \/k\/secrets\/specs\/o is gone/, {}, secrets],
    ["roles", owned("Secret", "o", "p"), CREATE, {}, secrets],
    ["roles", owned("apps/v1 Deployment", "d"), /owner Deployment d is gone/],
    ["roles", owned("Service", "s"), /owner Service s is gone/, {}, account],
    ["roles", owned("ServiceAccount", "s"), CREATE, {}, account],
    ["roles", owned("Node", "n"), CREATE, { "minions/n": json("n") }],
    ["roles", owned("b.io/v1 Unknown", "u"), /^create \| the owner Unknown u was not found/],
    ["roles", owned("a.io/v1 Widget", "w"), /owner Widget w is gone/, oddPlural],
    ["roles", owned("a.io/v1 Widget", "w"), CREATE, { ...oddPlural, "a.io/ws/specs/w": json("w") }],
    ["roles", owned("a.io/v1 Tenant", "t"), CREATE, {}, tenant("t")],
    [
      "roles",
      owned("a.io/v1 Tenant", "t"),
      /tenants\/t is gone/,
      { "a.io/tenants/t": null },
      tenant("t"),
    ],
    ["roles", owned("a.io/v1 Tenant", "t"), /is gone/, tenant("new"), tenant("t")],
    ["roles", owned("a.io/v1 Tenant", "t"), /is gone/, tenant("t", TERMINATING), tenant("t")],
    ["roles", owned("apps.o.io/v1 Config", "c"), CREATE, { "/o.io/configs/specs/c": json("c") }],
  ]);
});

test("an object needs its name, and a namespace that is not being deleted", () => {
  const held = json("x", { ...TERMINATING, finalizers: ["a.io/keep"] });
  const one = encrypted("aesgcm:v1:one");
  const stuck = json("n", TERMINATING);
  return check([
    ["configmaps", PLAIN, CREATE],
    ["configmaps", `${PLAIN}@7`, /limited time/],
    ["configmaps", json("x", TERMINATING), /already being deleted/],
    ["configmaps", PLAIN, /^exists$/, { "configmaps/specs/x": spec({}) }],
    ["configmaps", PLAIN, /^another object/, { "configmaps/specs/x": json("y") }],
    ["configmaps", PLAIN, /waits for the finalizers a.io\/keep/, { "configmaps/specs/x": held }],
    ["pods", owned("batch/v1 Job", "j"), /finalizers a.io\/keep/, { "pods/specs/x": held }],
    ["configmaps", PLAIN, /its namespace is terminating/, { [NAMESPACE]: stuck }],
    ["secrets", one, /^exists$/, { "secrets/specs/x": one }],
    ["secrets", one, /newer, encrypted object/, { "secrets/specs/x": `${one}2` }],
  ]);
});

test("controllers make some objects again, and the preview says what others will do", () => {
  const rollout = (number: string) => ({
    annotations: { "deployment.kubernetes.io/revision": number },
  });
  const replicaSet = (number: string) =>
    json("x", { ...ownedBy("apps/v1 Deployment", "d"), ...rollout(number) });
  const deployment = (paused: boolean) => ({
    "deployments/specs/d": json("d", rollout("2"), { spec: { paused } }),
  });
  const condition = (type: string, value: string) =>
    status({ conditions: [{ type, status: value }] });
  const service = (fields: object) => ({ [`${SERVICE}/specs/x`]: spec(fields) });
  return check([
    ["events", PLAIN, MANAGED],
    ["leases", PLAIN, MANAGED],
    ["pods", owned("batch/v1 Job", "j"), MANAGED],
    ["pods", PLAIN, /^create \| the Pod x has no controller/],
    ["pods", status({ phase: "Succeeded" }), CREATE],
    ["pods", status({ phase: "Failed" }), CREATE],
    ["jobs", condition("Complete", "True"), CREATE],
    ["jobs", condition("Failed", "True"), CREATE],
    ["jobs", condition("Failed", "False"), /^create .*run again/],
    ["jobs", condition("Suspended", "True"), /^create .*run again/],
    ["replicasets", replicaSet("2"), MANAGED, {}, deployment(false)],
    ["replicasets", replicaSet("1"), CREATE, {}, deployment(false)],
    ["replicasets", replicaSet("2"), CREATE, {}, deployment(true)],
    ["replicasets", replicaSet("2"), /owner Deployment d is gone/],
    ["endpointslices", owned("Service", "s"), MANAGED],
    ["endpointslices", PLAIN, CREATE],
    ["services/endpoints", PLAIN, MANAGED, {}, service({ selector: { a: "b" } })],
    ["services/endpoints", PLAIN, CREATE, {}, service({})],
  ]);
});
