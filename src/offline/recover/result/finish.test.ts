// The objects of Kubernetes as evidence, and the writes that only the WAL still has.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { bytesOf } from "../../../storage/restore/testing/rig.ts";
import { withScratchKey } from "../../backup/scratch-key.ts";
import { SnapshotFile } from "../../snapshot-reader.ts";
import { recover } from "../recover.ts";
import type { RecoveryReport } from "../report.ts";
import { Cluster, object, withFlippedBit } from "../testing/cluster.ts";
import { recovered, worldWith } from "../testing/directory.ts";
import { Layout, PAGE_BYTES, zeroed } from "../testing/pages.ts";
import { fill, Recording, stateText } from "../testing/recording.ts";
import { alarm, compact, del, enableAuth, grant, put, revoke } from "../testing/requests.ts";

const PARTIAL = { allowsPartial: true };
const SECRET = object("v1 Secret", "db", { data: "new password" });
const DEFINITION = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";

function effects({ affected }: RecoveryReport): string[] {
  return affected.map(({ name, effect }) => `${name} ${effect}`);
}

/** The keys of a state, each with the checksum of its value. */
function valuesOf(state: string): string[] {
  return state.match(/^\/registry\S+ \d+/gmu) ?? [];
}

function json(type: string, path: string, data = ""): string {
  const [name, namespace] = path.split("/").reverse();
  const [apiVersion, kind] = type.split(" ");
  return JSON.stringify({ apiVersion, kind, metadata: { name, namespace, uid: kind }, data });
}

/** A compacted store with `SECRET`, and the first entry of a log that no longer has its put. */
function withOldSecret(member = new Cluster()): { member: Cluster; first: number } {
  member.pad(10).write("secrets/shop/db", SECRET);
  const first = member.pad(10).index;
  member.send(compact(member.revision));
  return { member: member.pad(20), first };
}

test("a torn commit and a flipped bit in an old Secret are not consistent", async () => {
  const { member, first } = withOldSecret();
  const now = new Layout(member.commit());
  const db = withFlippedBit(zeroed(now.bytes, now.leafAt(Infinity)), SECRET);
  const files = { db, wal: member.wal(first) };
  assert.equal((await recovered(member, files)).output, null);
  const report = await recovered(member, files, PARTIAL);
  assert.deepEqual(effects(report), ["db leftOut"]);
  assert.doesNotMatch(report.state, /secrets/u);
  assert.doesNotMatch(JSON.stringify({ ...report, world: null }), /password/u);
  const kept = Buffer.from(bytesOf(report.world.disk, report.damagedValues!));
  assert.ok(kept.includes(withFlippedBit(SECRET, SECRET)));
  using file = await SnapshotFile.open(report.world, report.damagedValues!, {});
  assert.equal(file.changeCount, 1);
});

test("the damaged values of an encrypted directory are encrypted too", async () => {
  const { member, first } = withOldSecret();
  const plain = worldWith({});
  const files = { db: withFlippedBit(member.commit(), SECRET), wal: member.wal(first) };
  const world = worldWith(files, withScratchKey(plain));
  const report = await recover(world, { dataDir: "/data", output: "/out", ...PARTIAL });
  assert.equal(Buffer.from(bytesOf(plain.disk, report.damagedValues!)).includes("password"), false);
});

test("an older version stands in, unless it is of a former object with that name", async () => {
  for (const isFormer of [false, true]) {
    const member = new Cluster();
    const old = object("v1 Secret", "db", { data: "old password" });
    member.write("secrets/shop/db", old);
    const before = valuesOf(stateText(member.state)).find((line) => line.includes("secrets"));
    if (isFormer) member.write("secrets/shop/db", null);
    member.write("secrets/shop/db", SECRET);
    const pod = object("v1 Pod", "web");
    member.write("pods/shop/web", pod);
    const db = withFlippedBit(withFlippedBit(member.pad(30).commit(), SECRET), pod);
    const report = await recovered(member, { db, wal: member.wal(20) }, PARTIAL);
    assert.equal(report.verdict, "partial");
    assert.equal(valuesOf(report.state).includes(before!), !isFormer);
    if (!isFormer) assert.deepEqual(effects(report), ["db olderVersion", "web leftOut"]);
  }
});

test("an intact copy from the WAL, another page or --base keeps the verdict", async () => {
  const { member, first } = withOldSecret();
  const now = new Layout(member.commit());
  const db = withFlippedBit(now.bytes, SECRET);
  const copy = now.page(now.leafAt(12), db.length / PAGE_BYTES);
  const base = Buffer.concat([now.bytes, createHash("sha256").update(now.bytes).digest()]);
  const later = withFlippedBit(member.pad(30).commit(), SECRET);
  for (const [source, files] of Object.entries({
    wal: { db, wal: member.wal(5) },
    page: { db: Buffer.concat([db, copy]), wal: member.wal(first) },
    base: { db: later, wal: member.wal(member.index - 20), base },
  })) {
    const report = await recovered(member, files);
    assert.equal(report.verdict, "consistent", source);
    if (source !== "page") assert.deepEqual(effects(report), ["db repaired"], source);
  }
});

test("a put that may be another change than the damaged one is no intact copy", async () => {
  const member = new Cluster().pad(5);
  member.write("secrets/shop/db", object("v1 Secret", "db", { data: "bad password" }), 99);
  member.write("secrets/shop/db", SECRET);
  member.send(compact(member.pad(10).revision));
  const db = withFlippedBit(member.pad(10).commit(), SECRET);
  assert.equal((await recovered(member, { db, wal: member.wal() })).verdict, "partial");
});

test("zeros in an old definition leave it out, and its objects are named", async () => {
  const member = new Cluster();
  const type = "apiextensions.k8s.io/v1 CustomResourceDefinition";
  const written = member.write(
    DEFINITION,
    json(type, "widgets.example.com", "schema".repeat(2000)),
  );
  member.write("example.com/widgets/shop/w", json("example.com/v1 Widget", "shop/w"));
  const now = new Layout(member.pad(40).commit());
  const db = Buffer.from(now.bytes);
  for (const { id, first, last } of now.survey.leaves) {
    if (first.main <= written && written <= last.main) zeroed(db, id + 1).copy(db);
  }
  const report = await recovered(member, { db, wal: member.wal(20) }, PARTIAL);
  assert.equal(effects(report)[0], "widgets.example.com leftOut");
  assert.equal(report.dangling[0]?.missing, "definition");
  assert.deepEqual(report.dangling[0].dependents, ["/registry/example.com/widgets/shop/w"]);
});

test("bytes that the WAL or a checksum confirms stay, and are named", async () => {
  for (const hasChecksums of [false, true]) {
    const member = new Cluster({ hasChecksums });
    member.write("secrets/shop/db", withFlippedBit(SECRET, SECRET));
    const db = member.pad(20).commit();
    const files = hasChecksums ? { db, sums: member.checksums() } : { db, wal: member.wal() };
    const report = await recovered(member, files);
    assert.equal(report.verdict, "consistent");
    assert.deepEqual(effects(report), ["db undecodable"]);
  }
});

test("unknown values and orphans change no verdict, and none is left out", async () => {
  const member = new Cluster();
  member.write("deployments/shop/web", Buffer.from("k8s:enc:aescbc:v1:key:\0\xff", "latin1"));
  member.write("secrets/shop/cbor", Buffer.from([0xd9, 0xd9, 0xf7, 0]));
  member.write("gadgets/shop/new", object("future.k8s.io/v9 Gadget", "new"));
  member.write("other.program/state/lost/lock", Buffer.from([0, 1, 2]));
  member.write("pods/shop/owned", object("v1 Pod", "owned", { owner: "web" }));
  member.write("pods/gone/orphan", object("v1 Pod", "orphan", { namespace: "gone" }));
  const report = await recovered(member, { db: member.pad(30).commit(), wal: member.wal(20) });
  assert.equal(report.verdict, "consistent");
  assert.deepEqual(report.affected, []);
  assert.deepEqual(
    report.dangling.map(({ missing, name }) => `${missing} ${name}`),
    ["namespace gone"],
  );
});

test("a value is damaged only in a store that an API server has written to", async () => {
  const foreign = ["\0\x01", "{{ template }}", '{"a":1}\n{"a":2}', json("acme.io/v1 Role", "role")];
  for (const member of [new Recording(), new Cluster()]) {
    for (const [at, value] of foreign.entries())
      member.send(put(`/registry/roles/shop/${at}`, value));
    member.send(put("/registry/pods/shop/manifest", '{"apiVersion":"v1","kind":"Pod"}'));
    const files = { db: fill(member, 30).commit(), wal: member.wal(20) };
    const report = await recovered(member, files, PARTIAL);
    assert.equal(report.verdict, member instanceof Cluster ? "partial" : "consistent");
    assert.equal(report.affected.length, member instanceof Cluster ? foreign.length : 0);
  }
});

test("a value that is unknown among decoded ones is in doubt", async () => {
  const member = new Cluster();
  member.write("configmaps/shop/version", object("v2 ConfigMap", "version"));
  const report = await recovered(member, { db: member.pad(30).commit(), wal: member.wal(20) });
  assert.equal(report.verdict, "consistent");
  assert.deepEqual(effects(report), ["version doubtful"]);
});

test("a version that is one bit from its siblings' is damage, unless several have it", async () => {
  for (const names of [["one"], ["one", "two"]]) {
    const member = new Cluster();
    for (const name of names) member.write(`configmaps/shop/${name}`, object("v5 ConfigMap", name));
    const files = { db: member.pad(30).commit(), wal: member.wal(20) };
    const report = await recovered(member, files, PARTIAL);
    assert.equal(effects(report).includes("one leftOut"), names.length === 1);
  }
});

test("a store in which most values do not decode is foreign, and keeps them", async () => {
  const member = new Cluster();
  for (let at = 0; at < 30; at++) member.write(`pods/shop/p${at}`, `k8s\0${at}`.padEnd(400, "~"));
  member.commit();
  const report = await recovered(member, { db: member.pad(2).commit(), wal: member.wal(28) });
  assert.equal(report.verdict, "consistent");
});

test("a custom resource with a flipped type is damaged, unless that type is defined", async () => {
  for (const [type, defined] of [
    ["v5 Widget", "v1"],
    ["v1 Widgev", "v1"],
    ["v5 Widget", "v5"],
  ] as const) {
    const member = new Cluster();
    const definition = json(
      "apiextensions.k8s.io/v1 CustomResourceDefinition",
      "widgets.example.com",
      "NAMES",
    );
    member.write(DEFINITION, definition.replace('"NAMES"', `["Widget","v1","${defined}"]`));
    member.write("example.com/widgets/shop/sound", json("example.com/v1 Widget", "shop/sound"));
    member.write("example.com/widgets/shop/odd", json(`example.com/${type}`, "shop/odd"));
    const files = { db: member.pad(30).commit(), wal: member.wal(20) };
    const report = await recovered(member, files, PARTIAL);
    assert.deepEqual(effects(report), defined === "v5" ? [] : ["odd leftOut"], type);
  }
});

test("without its database, the WAL gives the writes that certainly happened", async () => {
  const member = new Cluster().pad(3);
  const first = member.index + 1;
  const configMap = (name: string, expected?: number, lease = 0n): void =>
    void member.write(
      `configmaps/shop/${name}`,
      object("v1 ConfigMap", `${member.index}`),
      expected,
      lease,
    );
  const steps = [
    () => configMap("created"),
    () => configMap("created", 0),
    () => configMap("pad1", 0),
    () => configMap("never", 7),
    () => configMap("pad2", 2),
    () => configMap("deleted"),
    () => member.write("configmaps/shop/deleted", null),
    () => configMap("range1"),
    () => member.send(del("/registry/configmaps/shop/range", "/registry/configmaps/shop/rangf")),
    () => member.send(grant(5n)),
    () => configMap("leased", 0, 5n),
    () => member.send(revoke(5n)),
    () => configMap("unleased", 0, 6n),
  ];
  for (const step of steps) {
    member.renew(0);
    step();
  }
  const report = await recovered(member, { wal: member.renew(1).renew(2).wal(first) }, PARTIAL);
  assert.equal(report.verdict, "partial");
  assert.equal(report.hasLostUsers, false, "no put in the WAL names a user");
  const expected = valuesOf(stateText(member.state)).filter((line) => /created|node/u.test(line));
  assert.deepEqual(valuesOf(report.state), expected);
  assert.ok(effects(report).includes("created fromWal"));
  assert.ok(effects(report).includes("pad1 missing"), "what is not taken is still named");
});

test("without the database, the users are lost if the WAL shows that there were some", async () => {
  const member = new Cluster();
  member.send(...enableAuth());
  member.user = "root";
  const first = member.index + 1;
  member.send(put("/a", "1"), put("/b", "1"));
  assert.equal((await recovered(member, { wal: member.wal(first) }, PARTIAL)).hasLostUsers, true);
});

test("a write is not taken before a hole, or if something may have refused it", async () => {
  const member = new Cluster().pad(5);
  member.send(put("/early", "1"), put("/lost", "x".repeat(2 * PAGE_BYTES)), put("/late", "1"));
  const wal = member.wal(4);
  wal[wal.indexOf("xxxx")]! ^= 1;
  assert.deepEqual((await recovered(member, { wal }, PARTIAL)).state.match(/^\/\w+/gmu), ["/late"]);
  for (const requests of [[alarm(true)], enableAuth()]) {
    const refusing = new Cluster();
    refusing.user = "app";
    refusing.send(...requests, put("/refused", "1"));
    await assert.rejects(recovered(refusing, { wal: refusing.wal() }), /no key can be recovered/u);
  }
});

test("the WAL fills the hole of a leaf", async () => {
  const member = new Cluster().pad(60);
  member.send(compact(member.revision));
  const now = new Layout(member.pad(5).commit());
  const db = zeroed(now.without(30), now.leafAt(2));
  const report = await recovered(member, { db, wal: member.wal(10) }, PARTIAL);
  const logged = (state: string): string[] =>
    valuesOf(state).filter((line) => /pad\d\d /u.test(line));
  assert.deepEqual(logged(report.state), logged(stateText(member.state)));
  assert.ok(effects(report).includes("pad29 fromWal"));
});

test("a failed update does not lend its key's revision to other failed writes", async () => {
  const member = new Cluster().pad(3).renew(0);
  const first = member.index + 1;
  const write = (name: string, expected?: number): number =>
    member.write(`configmaps/shop/${name}`, object("v1 ConfigMap", `${member.index}`), expected);
  const revoked = write("revoked");
  const old = write("again");
  member.renew(1).write("configmaps/shop/revoked", null);
  member.write("configmaps/shop/again", null);
  member.renew(2);
  write("again");
  member.renew(3);
  write("again", old);
  write("revoked", revoked);
  write("again");
  write("again");
  const report = await recovered(member, { wal: member.renew(4).renew(5).wal(first) }, PARTIAL);
  assert.doesNotMatch(report.state, /revoked/u);
});

for (const ownPuts of [0, 5]) {
  test(`the WAL of another history fills no hole, with ${ownPuts} common puts`, async () => {
    const member = new Cluster().pad(3);
    const other = new Cluster();
    for (let at = 0; at < 40; at++) other.send(put(`/other${at}`, "1"));
    for (let at = 0; at < ownPuts; at++) {
      for (const each of [member, other]) each.send(put(`/both${at}`, "1"));
    }
    const files = { db: member.commit(), wal: other.wal(3) };
    const { state, otherHistory } = await recovered(member, files, PARTIAL);
    assert.notEqual(otherHistory, null);
    assert.ok(!(state.includes("/other") && state.includes("pad")), state);
  });
}

test("among random requests with stale revisions, no write that failed is taken", async () => {
  let taken = 0;
  for (let seed = 1; seed <= 20; seed++) {
    const prng = new Prng(seed);
    const member = new Cluster();
    const seen = new Map<string, number[]>();
    const everStored = new Set<string>();
    for (let step = 0; step < 150; step++) {
      const name = `configmaps/shop/c${prng.below(seed % 2 === 0 ? 25 : 5)}`;
      const known = seen.get(name) ?? [0];
      const value = prng.chance(0.15) ? null : object("v1 ConfigMap", `${step}`);
      const before = member.revision;
      const after = member.write(name, value, prng.chance(0.2) ? prng.pick(known) : undefined);
      if (after > before) seen.set(name, [...known, after]);
      for (const line of valuesOf(stateText(member.state))) everStored.add(line);
      if (prng.chance(0.3)) member.renew(step);
    }
    const truth = valuesOf(stateText(member.renew(200).state));
    const report = await recovered(member, { wal: member.wal(prng.between(2, 120)) }, PARTIAL);
    for (const line of valuesOf(report.state).filter((each) => each.includes("configmaps"))) {
      const { isCertain } = report.affected.find(({ key }) => line.startsWith(`${key} `))!;
      assert.ok(isCertain ? truth.includes(line) : everStored.has(line), `seed ${seed}: ${line}`);
      taken += 1;
    }
  }
  assert.ok(taken > 100, `only ${taken} writes were taken`);
});
