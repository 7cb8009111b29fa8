import assert from "node:assert/strict";
import { test } from "node:test";
import { type AclEntry, Perm } from "../protocol/codes.ts";
import { callerOf } from "../testing/machine-rig.ts";
import { ACL_CHARACTERS_MAX, AclTable, entriesOf } from "./acl.ts";

const entry = (name: string, perms = 1): AclEntry => ({ perms, ...callerOf(name).identities[0] });
const resolve = (entries: AclEntry[], ...names: string[]) =>
  new AclTable().resolve(entries, callerOf(...names));

test("an entry matches only the callers that it names", () => {
  const cases = [
    ["world:anyone", "ip:1.1.1.1", ""],
    ["world:other", "super:", "world:other"],
    ["digest:a:h", "digest:a:h", "digest:a:i sasl:a:h digest:a:hh"],
    ["sasl:1.0.0.0/8", "sasl:1.0.0.0/8", "sasl:1.0.0.1 ip:1.0.0.1"],
    ["x509:CN=a", "x509:CN=a", "x509:CN=a,O=b"],
    ["ip:10.0.0.1", "ip:10.0.0.1", "ip:10.0.0.0 ip:10.0.0.10 sasl:10.0.0.1 ip:bad"],
    ["ip:10.0.2.9/23", "ip:10.0.2.0 ip:10.0.3.255", "ip:10.0.1.255 ip:10.0.4.0 ip:a00:200::"],
    ["ip:0.0.0.0/0", "ip:255.1.1.1", "ip:::1"],
    ["ip:fd00::/8", "ip:fdff::1", "ip:fc00::1 ip:253.0.0.0 ip:fd::"],
    ["ip:1:0::2/127", "ip:1::2 ip:1::3", "ip:1::4 ip:1:2:: ip:1::2:0"],
    ["ip:1:2:3:4::/64", "ip:1:2:3:4:5:6:7:8", "ip:1:2:3:104:5:6:7:8 ip:::1:2:3:4"],
    ["ip:bad", "", "ip:1.1.1.1"],
  ];
  for (const [name, ...lists] of cases) {
    const acl = new AclTable().of([entry(name)]);
    for (const [at, list] of lists.entries()) {
      for (const own of list.match(/\S+/g) ?? []) {
        assert.equal(callerOf("sasl:z", own).may(Perm.read, acl), at === 0, `${name} ${own}`);
      }
    }
  }
});

test("a caller has the permissions of all its entries, and no others", () => {
  const acl = resolve([
    entry("sasl:a", 1),
    entry("sasl:b", 2),
    entry("world:anyone", 4),
    entry("sasl:a", 16),
  ])!;
  const caller = callerOf("sasl:a");
  assert.deepEqual(
    [1, 2, 3, 4, 8, 16].filter((perms) => caller.may(perms, acl)),
    [1, 3, 4, 16],
  );
});

test("an ACL needs at least one entry, and only valid ones", () => {
  const valid = [
    "digest:ab:hh",
    "ip:1.2.3.4/32",
    "ip:::1/128",
    "x509: CN =a",
    "x509:CN=a",
    "sasl:a",
  ];
  const invalid = [
    "world:a digest:a digest:a: digest:a:b:c x509:a x509:,a=b super: other:a auth:",
    "ip:1.2.3 ip:1.2.3.4/33 ip:::1/129 ip:1.2.3.4/ ip:/1.2.3.4 ip:1.2.3.4/8x",
  ].flatMap((line) => line.split(" "));
  for (const name of [...valid, ...invalid]) {
    const acl = resolve([entry("world:anyone"), entry(name)], "ip:1.1.1.1");
    assert.equal(acl !== null, valid.includes(name), name);
  }
  assert.equal(resolve([]), null);
});

test("auth stands for the caller's logins, and repeated entries are dropped", () => {
  const logins = ["x509:CN=c", "digest:a:h", "sasl:b"];
  const acl = resolve([entry("auth:", 3), entry("auth:", 3)], "ip:1.1.1.1", "super:", ...logins);
  assert.deepEqual(
    entriesOf(acl!),
    logins.map((name) => entry(name, 3)),
  );
});

test("auth lists several logins in ZooKeeper's order, not in the order of the logins", () => {
  const ann = "digest:ann:1ltHajLHR9hXAbt3n15FtKsvSvI=";
  const curator = "digest:curator-test:zghsj3JfJqK7DbWf0RQ1BgbJH9w=";
  const expected = [entry(ann), entry(curator)];
  assert.deepEqual(entriesOf(resolve([entry("auth:")], ann, curator)!), expected);
  assert.deepEqual(entriesOf(resolve([entry("auth:")], curator, ann)!), expected);
});

test("the stored form of an ACL is ASCII, and has a limit", () => {
  assert.equal(resolve([entry("sasl:éé")])!.text, '[["sasl","\\u00e9\\u00e9",1]]');
  const longest = `sasl:${"a".repeat(ACL_CHARACTERS_MAX - 15)}`;
  assert.equal(resolve([entry(longest)])!.text.length, ACL_CHARACTERS_MAX);
  assert.equal(resolve([entry(`${longest}a`)]), null);
});

test("a bounded number of short ACLs is shared", () => {
  const table = new AclTable();
  const of = (id: unknown) => table.of([entry(`sasl:${String(id)}`)]);
  const first = of("a");
  of("b");
  assert.equal(of("a"), first);
  assert.notEqual(of("a".repeat(2000)), of("a".repeat(2000)));
  for (let id = 0; id < 1024; id++) of(id);
  assert.notEqual(of("a"), first);
});

test("an ACL that expands beyond the limit is refused before it is built", () => {
  const table = new AclTable();
  table.of = () => assert.fail("it was built");
  const entries = Array.from({ length: 40 }, (_, perms) => entry("auth:", perms));
  assert.equal(table.resolve(entries, callerOf(`sasl:${"a".repeat(30)}`)), null);
  assert.equal(table.resolve([entries[0]], callerOf(`sasl:${"é".repeat(340)}`)), null);
  assert.equal(table.resolve([entry(`sasl:${"a".repeat(200_000)}`)], callerOf()), null);
});
