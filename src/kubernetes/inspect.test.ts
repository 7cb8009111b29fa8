import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../base/testing/fast-check.ts";
import { inspectValue } from "./inspect.ts";
import { field, json, ownedBy, pod, stored } from "./testing/objects.ts";

const POD = "/registry/pods/shop/web";
const WIDGET = "/registry/example.com/widgets/shop/w";
const DEFINITION = "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";
const WEB = pod("web", "web:1");

function inspect(key: string, value: string, defined?: ReadonlySet<string>) {
  return inspectValue(Buffer.from(key, "latin1"), Buffer.from(value, "latin1"), defined);
}

function typed(apiVersion: string, kind: string, body: string): string {
  return `k8s\0${field(1, field(1, apiVersion) + field(2, kind))}${field(2, body)}`;
}

function widget(note: string): string {
  return `{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"uid":"u"},"note":"${note}"}`;
}

function managedFields(entry: string): string {
  return `\x8a\x01${String.fromCharCode(entry.length)}${entry}`;
}

function podWithOverhead(quantity: string): string {
  const entry = field(1, "cpu") + field(2, field(1, quantity));
  return stored("Pod", field(2, `\x82\x02${String.fromCharCode(entry.length)}${entry}`));
}

test("an object in protobuf gives its names, its owners and its newest time", () => {
  const owner = field(5, "v1") + field(1, "Node") + field(3, "n1") + field(4, "u0");
  const names = field(1, "n1") + field(3, "leases") + field(5, "u1");
  const times = field(8, "\x08\x01") + managedFields(field(4, "\x08\x02"));
  const metadata = field(1, names + field(13, owner) + times);
  const lease = (spec: string) =>
    inspect(
      "/registry/leases/leases/n1",
      typed("coordination.k8s.io/v1", "Lease", metadata + spec),
    );
  const object = {
    apiVersion: "coordination.k8s.io/v1",
    kind: "Lease",
    namespace: "leases",
    name: "n1",
    uid: "u1",
    owners: [{ apiVersion: "v1", kind: "Node", name: "n1", uid: "u0" }],
  };
  assert.deepEqual(lease(""), { state: "decoded", object: { ...object, latestTimeMs: 2000 } });
  const renewed = lease(field(2, field(4, "\x08\x03")));
  assert.deepEqual(renewed, { state: "decoded", object: { ...object, latestTimeMs: 3000 } });
});

test("an object in JSON gives the same", () => {
  const metadata = { name: "w", creationTimestamp: "1970-01-01T00:00:05Z", ...ownedBy("Pod", "p") };
  assert.deepEqual(inspect(WIDGET, json("u", metadata)), {
    state: "decoded",
    object: {
      apiVersion: "v1",
      kind: "Any",
      namespace: "",
      name: "w",
      uid: "u",
      owners: [{ apiVersion: "v1", kind: "Pod", name: "p", uid: "p" }],
      latestTimeMs: 5000,
    },
  });
});

const CASES: Record<string, Record<string, [key: string, value: string]>> = {
  decoded: {
    "a field of a later release": [POD, stored("Pod", field(15, "\0\0"))],
    "a group in an unknown field": [POD, stored("Pod", "\x7b\x08\x01\x7c")],
    "zeros in a map entry": [POD, stored("Pod", field(1, field(11, "\0\0")))],
    "a quantity": [POD, podWithOverhead("1.5Gi")],
    "invalid UTF-8 in a JSON string": [WIDGET, widget("\xff")],
    "an object below another prefix": ["/kubernetes.io/pods/shop/web", WEB],
  },
  damaged: {
    "a short value": [POD, WEB.slice(0, -1)],
    "a short value below another prefix": ["/kubernetes.io/pods/shop/web", WEB.slice(0, -1)],
    "zeros in place of a nested tag": [POD, stored("Pod", field(2, field(2, "\0\0")))],
    "a wrong wire type": [POD, stored("Pod", field(1, "\x08\x01"))],
    "a wrong quantity": [POD, podWithOverhead("1.5Gh")],
    "managed fields that are not JSON": [
      POD,
      stored("Pod", field(1, managedFields(field(7, field(1, "{\0}"))))),
    ],
    "a zeroed magic": [POD, `\0\0\0\0${WEB.slice(4)}`],
    "a flipped bit in the magic": [POD, `k8s\x01${WEB.slice(4)}`],
    "a flipped bit in the kind": [POD, WEB.replace("Pod", "Pnd")],
    "a flipped bit in the group": ["/registry/jobs/shop/j", typed("batci/v1", "Job", "")],
    "zeros in a Node": ["/registry/minions/n1", "\0".repeat(20)],
    "zeros in a definition": [DEFINITION, '{"kind":"CustomResou\0\0\0"}'],
    "a custom resource without a kind": [WIDGET, widget("").replace("kind", "khnd")],
    "a definition with a wrong time": [
      DEFINITION,
      JSON.stringify({
        apiVersion: "apiextensions.k8s.io/v1",
        kind: "CustomResourceDefinition",
        metadata: { creationTimestamp: "2027/01-03T09:00:00Z" },
      }),
    ],
    "zeros in a custom resource": [WIDGET, widget("\0")],
  },
  unknown: {
    "an encrypted value": [POD, "k8s:enc:aescbc:v1:key1:\0\xff"],
    "a value in CBOR": [WIDGET, "\xd9\xd9\xf7\0"],
    "a value in YAML": [POD, "apiVersion: v1\nkind: Pod\n"],
    "YAML that quotes JSON": [POD, `apiVersion: v1\nkind: Pod\nnote: |\n  ${widget("")}\n`],
    "YAML with a replacement character": [POD, "apiVersion: v1\nkind: Pod\nnote: \xef\xbf\xbd\n"],
    "bytes at a Job's key without a namespace": ["/registry/jobs/42", "\0\x01"],
    "bytes at a Node's key with a namespace": ["/registry/minions/east/n1", "\0\x01"],
    "a later encoding": [POD, "k8s\x01\0\xff"],
    "a later version": [POD, typed("v2", "Pod", "\0")],
    "a later kind": ["/registry/futures/f", stored("Future", "\0")],
    "an alpha version with other fields": [
      "/registry/clusterroles/r",
      typed("rbac.authorization.k8s.io/v1alpha1", "ClusterRole", "\x10\x01"),
    ],
    "another program's bytes": ["/registry/services/web/1", "\0\x01"],
    "another program's broken JSON": ["/registry/example.com/notes/n", '{"a":'],
    "another program's copy of a part of an object": ["/backup/part-1", WEB.slice(0, -1)],
    "a manifest that a user has stored": ["/manifests/a", '{"apiVersion":"v1","kind":"Pod"}'],
    "an API server's lease": ["/registry/masterleases/10.0.0.1", stored("Endpoints", "")],
    "an allocation": ["/registry/ranges/serviceips", "\0"],
    "the health check": ["/registry/health", "{"],
    "the compactor's key": ["compact_rev_key", "12"],
  },
};

for (const [state, cases] of Object.entries(CASES)) {
  test(`values that are ${state}`, () => {
    for (const [name, [key, value]] of Object.entries(cases)) {
      assert.equal(inspect(key, value).state, state, name);
    }
  });
}

test("a custom resource without its beginning is damaged only if it has a definition", () => {
  const value = "\0".repeat(30) + widget("").slice(30);
  assert.equal(inspect(WIDGET, value).state, "unknown");
  assert.equal(inspect(WIDGET, value, new Set(["example.com/widgets"])).state, "damaged");
});

test("no bytes make it throw, and none below another program's key are damaged", async () => {
  const damage = fc.uint8Array({ maxLength: 12 }).map((bytes) => String.fromCharCode(...bytes));
  const check = (at: number, bytes: string): void => {
    const value = WEB.slice(0, at) + bytes + WEB.slice(at + bytes.length);
    inspect(POD, value);
    assert.notEqual(inspect("/registry/mine/a", value).state, "damaged");
  };
  await fc.assert(fc.property(fc.nat(WEB.length), damage, check), { numRuns: 1000 });
});
