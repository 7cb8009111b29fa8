import assert from "node:assert/strict";
import { test } from "node:test";
import { pod, secret } from "../../../kubernetes/testing/objects.ts";
import { ctl } from "../testing/ctl.ts";
import { snapshotFile } from "../testing/snapshot-file.ts";
import { ValuePrinter } from "./values.ts";

const printer = (...given: string[]) => new ValuePrinter({ flag: (name) => given.includes(name) });
const kv = (value: string) => ({ key: "k", value });
const widget = (rest: object): string => JSON.stringify({ apiVersion: "a/v1", kind: "W", ...rest });
const MANIFEST = { apiVersion: "v1", kind: "Secret", stringData: { a: "hunter" } };
const APPLIED = { annotations: { "last-applied-configuration": JSON.stringify(MANIFEST) } };
const YAML = "apiVersion: v1\nkind: Secret\ndata:\n  a: hunter\n";
const DATA = /hunter|aHVudGVy|\\x68\\x75\\x6e/;

test("no command shows a Secret unasked, in any form and under any key", async (t) => {
  const forms = [
    secret("hunter"),
    secret("hunter2").slice(0, -1),
    JSON.stringify({ ...MANIFEST, metadata: APPLIED }),
    JSON.stringify(MANIFEST).slice(0, -1),
    widget({ spec: { manifests: [MANIFEST] } }),
    widget({ metadata: APPLIED }),
    widget({ spec: YAML }),
    YAML,
  ];
  for (const value of forms) assert.match(printer("hex", "show-secrets").inline(kv(value)), DATA);
  const puts = forms.flatMap((value, at): [string, string][] => [
    ["k", value],
    [`k${at}`, value],
  ]);
  const key = "k8s/secrets/shop/db";
  for (const kind of ["Sxxret", "\0\0\0\0\0\0"])
    puts.push([key, secret("hunter").replace("Secret", kind)]);
  const path = snapshotFile(t, ...puts, [key, "\0\0hunter"]);
  const lines = ["history k", "diff --rev=2", "diff --dest-rev=2", "get k z -w yaml"];
  lines.push(`history ${key}`);
  for (const line of lines.flatMap((each) => [each, `${each} --hex`])) {
    const argv = ["--snapshot", path, ...line.split(" ")];
    const { out } = await ctl(argv);
    assert.match(out, /--show-secrets/, line);
    assert.doesNotMatch(out, DATA, line);
    assert.match((await ctl([...argv, "--show-secrets"])).out, DATA, line);
  }
});

test("a line names an object, and has the bytes of any other value", () => {
  const cases = [
    ["a b", '"a b"'],
    [pod("web", "1"), "(Pod shop/web)"],
    [secret("a"), "(Secret db, hidden without --show-secrets)"],
    ["k8s:enc:aescbc:", "(encrypted by Kubernetes, 15 bytes)"],
    [widget({ metadata: {}, ref: { kind: "Secret", name: "a" } }), "(W)"],
    [widget({ ref: { kind: "SecretStore" }, data: {} }), "(W)"],
  ] as const;
  for (const [value, line] of cases) assert.equal(printer().inline(kv(value)), line);
});

test("the change of an object is a difference of its YAML, which is safe on a terminal", () => {
  const changes = (a: string, b: string) => printer().changes(kv(a), kv(b));
  const head = "    apiVersion: a/v1\n    kind: W\n";
  assert.equal(changes(widget({ x: 1 }), widget({ x: 2 })), `${head}  - x: 1\n  + x: 2\n`);
  assert.equal(changes("a", widget({ x: "\xc2\x9b" })), `${head}    x: "\\u009b"\n`);
  assert.equal(changes(widget({}), "a"), head);
  assert.equal(changes("a", "b") + changes(widget({}), widget({})), "");
  assert.match(changes(secret("a"), secret("b")), /Only hidden data/);
  assert.match(changes("a", pod("a", "b").slice(0, -1)), /is damaged/);
  const long = widget({ x: Array.from({ length: 1001 }, () => 0) });
  assert.match(changes(widget({}), long), /^ {2}- apiVersion.*\+ apiVersion/s);
  assert.equal(printer("hex").block(kv(long)), "");
});
