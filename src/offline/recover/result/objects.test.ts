// The keys and the ciphertexts of Kubernetes as evidence.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { Cluster, object } from "../testing/cluster.ts";
import { recovered } from "../testing/directory.ts";
import { put } from "../testing/requests.ts";

type Values = Record<string, string | Buffer>;

const DEFINITION = "/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";
const WIDGETS: Values = {
  [DEFINITION]: json("apiextensions.k8s.io/v1 CustomResourceDefinition", "widgets.example.com"),
  "/registry/example.com/widgets/shop/sound": json("example.com/v1 Widget", "sound", "shop"),
};

function json(type: string, name?: string, namespace?: string): string {
  const [apiVersion, kind] = type.split(" ");
  return JSON.stringify({ apiVersion, kind, metadata: { name, namespace, uid: "u" } });
}

function encrypted(header: string, seed: number): Buffer {
  const prng = new Prng(seed);
  const bytes = Buffer.from(Array.from({ length: 160 }, () => prng.below(256)));
  return Buffer.concat([Buffer.from(header), bytes]);
}

/** Recovers a store whose log is too short to confirm `values`. */
async function reportOn(values: Values) {
  const member = new Cluster();
  for (const [key, value] of Object.entries(values)) member.send(put(key, value));
  member.pad(30).commit();
  const files = { db: member.pad(2).commit(), wal: member.wal(member.index - 8) };
  const report = await recovered(member, files, { allowsPartial: true });
  return { ...report, effects: report.affected.map(({ key, effect }) => `${key} ${effect}`) };
}

test("a flipped bit in any byte of an object's key is not consistent", async () => {
  const objects: Values = {
    "/registry/secrets/shop/db": object("v1 Secret", "db"),
    "/registry/example.com/widgets/shop/w": json("example.com/v1 Widget", "w", "shop"),
    "/own/pods/shop/web": object("v1 Pod", "web"),
  };
  const siblings = {
    ...WIDGETS,
    "/own/pods/shop/one": object("v1 Pod", "one"),
    "/own/pods/shop/two": object("v1 Pod", "two"),
  };
  for (const [key, value] of Object.entries(objects)) {
    for (let at = 0; at < key.length; at++) {
      const flipped = Buffer.from(key);
      flipped[at]! ^= 1 << (at % 5);
      const { verdict, effects } = await reportOn({ ...siblings, [flipped.toString()]: value });
      assert.equal(verdict, "partial", flipped.toString());
      assert.equal(effects.filter((each) => each.endsWith("leftOut")).length, 1, effects.join());
      if (at < key.indexOf("/shop")) assert.ok(effects.includes(`${key} missing`), effects.join());
    }
  }
});

test("an object that has lost its name or namespace is damaged, although it decodes", async () => {
  const widget = "/registry/example.com/widgets/shop/w";
  for (const [key, value] of [
    ["/registry/secrets/shop/db", object("v1 Secret", "")],
    ["/registry/secrets/shop/db", object("v1 Secret", "db", { namespace: "" })],
    [widget, json("example.com/v1 Widget", undefined, "shop")],
    [widget, json("example.com/v1 Widget", "w")],
    [widget, json("example.com/v1 Widget", "w", "shop").replace("metadata", "metadaua")],
  ] as const) {
    assert.deepEqual((await reportOn({ ...WIDGETS, [key]: value })).effects, [`${key} leftOut`]);
  }
});

test("a definition with a flipped version is damaged, and a later version is not", async () => {
  for (const version of ["v5", "v1beta3", "v1beta1", "v2"]) {
    const type = `apiextensions.k8s.io/${version} CustomResourceDefinition`;
    const { verdict } = await reportOn({ [DEFINITION]: json(type, "widgets.example.com") });
    assert.equal(verdict === "partial", version === "v5" || version === "v1beta3", version);
  }
});

test("other prefixes, copies and other programs' objects are not misplaced", async () => {
  const secret = object("v1 Secret", "db");
  const namespace = object("v1 Namespace", "shop");
  const { verdict, effects } = await reportOn({
    "/registry/secrets/shop/db": secret,
    "/backup/registry/secrets/shop/db": secret,
    "/backup/db-of-monday": secret,
    "/cluster1/secrets/shop/db": secret,
    "/cluster1/namespaces/shop": namespace,
    "/cluster3/secrets/shop/db": secret,
    "/cluster3/namespaces/shop": namespace,
    "/cluster1/secrets/shop/tls": object("v1 Secret", "tls"),
    "/kubernetes.io/secrets/shop/db": secret,
    "/registry/inner/namespaces/shop": namespace,
    "/registry/inner/masterleases/10.0.0.1": object("v1 Endpoints", "", { namespace: "" }),
    "/registry/minions/node": object("v1 Node", "node", { namespace: "" }),
    "/calico/policies/a": json("projectcalico.org/v3 Policy", "a"),
    "/calico/policies/c": json("projectcalico.org/v3 Policy", "b"),
  });
  assert.equal(verdict, "consistent");
  assert.deepEqual(effects, []);
});

test("an encrypted value with zeros is damaged, and one with an odd header is named", async () => {
  const header = "k8s:enc:aescbc:v1:first:";
  const sound = {
    "/registry/secrets/shop/a": encrypted(header, 1),
    "/registry/secrets/shop/b": encrypted(header, 2),
    "/registry/secrets/shop/c": encrypted("k8s:enc:aescbc:v1:second:", 3),
  };
  const key = "/registry/secrets/shop/odd";
  assert.equal((await reportOn(sound)).encryptedValues, 3);
  const zeros = await reportOn({ ...sound, [key]: encrypted(header, 4).fill(0, 60, 100) });
  assert.deepEqual(zeros.effects, [`${key} leftOut`]);
  for (let at = 0; at < header.length; at++) {
    const value = encrypted(header, 4);
    value[at]! ^= 1 << (at % 8);
    const { affected } = await reportOn({ ...sound, [key]: value });
    assert.deepEqual(
      affected.map((each) => each.key),
      [key],
      `byte ${at}`,
    );
  }
});
