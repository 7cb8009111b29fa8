import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyValue } from "../../../client/key-value.ts";
import { secret } from "../../../kubernetes/testing/objects.ts";
import { createKeyValue } from "../../../proto/gen/mvccpb.ts";
import { FlagSet } from "../../common/flags.ts";
import { GLOBAL_FLAGS } from "../command/global-flags.ts";
import { Listing, LISTING_FLAGS } from "./listing.ts";

/** A put, or without a value a deletion. It has its own revision unless it `joins` the last one. */
interface Write {
  readonly key?: string;
  readonly value?: string;
  readonly lease?: bigint;
  readonly joins?: boolean;
}

const LEADER = "control-plane.alpha.kubernetes.io/leader";
const STATUS = { "f:status": { "f:conditions": { 'k:{"type":"Ready"}': { "f:beat": {} } } } };
const CPU = { "f:status": { "f:cpu": {} } };
const RENEW_TIME = { "f:spec": { "f:renewTime": {}, "f:holderIdentity": {} } };

/** An entry of managedFields, whose time is `seconds` after some start. */
function owner(manager: string, seconds: number | null, fieldsV1: object = { "f:x": {} }): object {
  const time = seconds === null ? undefined : new Date(1e12 + 1000 * seconds);
  return { manager, operation: "Update", time, fieldsV1 };
}

function object(type: string, rest: object, managedFields: unknown, annotations?: object): Write {
  const [apiVersion, kind] = type.split(" ");
  const metadata = { name: "n", annotations, managedFields };
  return { value: JSON.stringify({ apiVersion, kind, metadata, ...rest }) };
}

function node(beat: number, cpu: number | undefined, ...owners: object[]): Write {
  return object("v1 Node", { status: { conditions: [{ type: "Ready", beat }], cpu } }, owners);
}

function lease(holderIdentity: string, renewTime: number, ...owners: object[]): Write {
  return object("coordination.k8s.io/v1 Lease", { spec: { holderIdentity, renewTime } }, owners);
}

function event(key: string, manager: string, component = "c", id = 7n): Write {
  return { ...object("v1 Event", { source: { component } }, [owner(manager, 0)]), key, lease: id };
}

function elected(holderIdentity: string, seconds: number): Write {
  const record = JSON.stringify({ holderIdentity, renewTime: String(seconds) });
  return object("v1 ConfigMap", {}, [owner("operator", seconds)], { [LEADER]: record });
}

function endpoints(ip: string, ...owners: object[]): Write {
  return object("v1 Endpoints", { subsets: [{ ip }] }, owners);
}

function scaled(replicas: number, ...owners: object[]): Write {
  return object("apps/v1 Deployment", { spec: { replicas } }, owners);
}

const kubelet = (seconds: number) => owner("kubelet", seconds, STATUS);
const manager = (seconds: number) => owner("kube-controller-manager", seconds);
const SCALER = owner("kubectl", null, { "f:spec": { "f:replicas": {} } });
const MASTER = { ...endpoints("a"), key: "/registry/masterleases/10.0.0.1", lease: 3n };

/** Applies all writes, and lists those from position `from` on. */
function list(writes: readonly Write[], from: number, settings: Record<string, string> = {}) {
  const flags = new FlagSet([...GLOBAL_FLAGS, ...LISTING_FLAGS]);
  for (const [name, value] of Object.entries(settings)) flags.set(name, value);
  const printed = { out: "", err: "" };
  const out = (text: string): void => void (printed.out += text);
  const listing = new Listing({ out, err: (text) => void (printed.err += text) }, flags);
  const stored = new Map<string, KeyValue>();
  let modRevision = 0;
  for (const [at, { key = "k", value, lease: id = 0n, joins = false }] of writes.entries()) {
    if (!joins) modRevision++;
    const prevKv = stored.get(key);
    const kv = new KeyValue({
      ...createKeyValue(),
      key: Buffer.from(key),
      value: Buffer.from(value ?? "", "latin1"),
      version: (prevKv?.version ?? 0) + 1,
      lease: id,
      modRevision,
    });
    stored.set(key, kv);
    if (at >= from) listing.add({ type: value === undefined ? "delete" : "put", kv, prevKv });
  }
  listing.finish();
  return printed;
}

const FOLDED: readonly (readonly [count: string, first: Write, second: Write])[] = [
  ["status updates: 1 (kubelet)", node(1, 8, kubelet(0)), node(2, 8, kubelet(10))],
  [
    "status updates: 1 (kubelet)",
    node(1, 8, kubelet(0), owner("kubectl-edit", 0, CPU)),
    node(2, 8, kubelet(0), owner("kubectl-edit", 0, CPU)),
  ],
  [
    "lease renewals: 1 (operator)",
    lease("a", 1, owner("operator", 0, RENEW_TIME)),
    lease("a", 2, owner("operator", 2, RENEW_TIME)),
  ],
  ["lease renewals: 1 (operator)", elected("a", 0), elected("a", 2)],
  ["lease renewals: 1", MASTER, MASTER],
  ["events: 1 (operator)", event("a", "operator"), event("b", "operator")],
  [
    "endpoint updates: 1 (kube-controller-manager)",
    endpoints("a", manager(0)),
    endpoints("b", manager(1)),
  ],
  ["compaction marks: 1", { value: "" }, { key: "compact_rev_key", value: "5" }],
];

test("routine changes are counted, and listed with --all", () => {
  for (const [count, ...writes] of FOLDED) {
    const { out, err } = list(writes, 1);
    assert.equal(out, "", count);
    assert.equal(err, `Folded 1 routine change. To see all, add --all.\n  ${count}\n`);
    const all = list(writes, 1, { all: "true" });
    assert.match(all.out, /^2 PUT /, count);
    assert.equal(all.err, "", count);
  }
});

const UNRECORDED = "an unknown manager (none is recorded for this change)";
const LISTED: Readonly<Record<string, readonly [by: string, ...writes: Write[]]>> = {
  "a person's status, in the second of a heartbeat": [
    "kubectl-edit",
    node(1, 8, kubelet(0)),
    node(1, 9, kubelet(0), owner("kubectl-edit", 0, CPU)),
  ],
  "a person's second status in that second": [
    "script",
    node(1, 9, kubelet(0), owner("script", 0, CPU)),
    node(1, 10, kubelet(0), owner("script", 0, CPU)),
  ],
  "the removal of a field": [UNRECORDED, node(1, 8, kubelet(0)), node(1, undefined, kubelet(0))],
  "a field that nobody owns": [UNRECORDED, node(1, 8, kubelet(0)), node(2, 9, kubelet(0))],
  "an older value that was put back": [UNRECORDED, node(2, 8, kubelet(10)), node(1, 8, kubelet(0))],
  "an edit in etcd that leaves the old times": [
    UNRECORDED,
    node(1, 8, kubelet(0)),
    { ...elected("a", 0), key: "clock" },
    { ...elected("a", 100), key: "clock" },
    node(2, 8, kubelet(0)),
  ],
  "a transaction of several keys": [
    "an unknown manager (written to etcd directly)",
    node(1, 8, kubelet(0)),
    { key: "other", value: "v" },
    { ...node(2, 8, kubelet(1)), joins: true },
  ],
  "a second kubectl scale, which has no time": [
    "kubectl",
    scaled(1, SCALER, manager(5)),
    scaled(2, SCALER, manager(5)),
  ],
  "a lease with a new holder": [
    "operator",
    lease("a", 1, owner("operator", 0, RENEW_TIME)),
    lease("b", 2, owner("operator", 2, RENEW_TIME)),
  ],
  "a lease that a stranger renews": [
    "script",
    lease("a", 1, owner("operator", 0, RENEW_TIME)),
    lease("a", 2, owner("script", 2, RENEW_TIME)),
  ],
  "a lease that a person renews again": [
    "kubectl-patch",
    lease("a", 1, owner("kubectl-patch", 0, RENEW_TIME)),
    lease("a", 2, owner("kubectl-patch", 2, RENEW_TIME)),
  ],
  "a new leader in an annotation": ["operator", elected("a", 0), elected("b", 2)],
  "a person's endpoints": [
    "script",
    endpoints("a", manager(0)),
    endpoints("b", owner("script", 1)),
  ],
  "a person's event": ["kubectl-create", event("k", "kubectl-create")],
  "an event of no component": ["script", event("k", "script", "")],
  "the deletion of one event": [
    "an unknown manager (a deletion records none)",
    event("k", "kubelet"),
    {},
  ],
  "the deletion of events with different leases": [
    "an unknown manager (a deletion records none)",
    event("a", "kubelet"),
    event("k", "kubelet", "c", 8n),
    { key: "a" },
    { joins: true },
  ],
  "an encrypted value": ["an unknown manager (the value is encrypted)", { value: "k8s:enc:a:b" }],
  "a new object with several managers": [UNRECORDED, node(1, 8, kubelet(0), manager(0))],
  "a controller's change of a spec": [
    "kube-controller-manager: spec.replicas",
    scaled(1, manager(0)),
    scaled(2, manager(1)),
  ],
  "a manager with control characters": ['"a\\x1b"', scaled(1, owner("a\x1b", 0))],
  "managedFields of another shape": [
    UNRECORDED,
    object("v1 Node", { list: [{ a: 1 }] }, [null, 5]),
    object("v1 Node", { list: [{ a: 2 }] }, [
      { manager: {}, fieldsV1: { "f:list": { "k:{": 1 } } },
    ]),
  ],
};

for (const [what, [by, ...writes]] of Object.entries(LISTED)) {
  test(`${what} is listed`, () => {
    const headings = list(writes, 0).out.match(/^\d.*/gm)!;
    const revision = writes.filter(({ joins }) => joins !== true).length;
    assert.match(headings.at(-1)!, new RegExp(`^${revision} (PUT|DELETE) k `));
    assert.equal(headings.at(-1)!.split(" by ").at(-1), by);
  });
}

test("events that end with their etcd lease are counted", () => {
  const writes = [event("a", "kubelet"), event("b", "kubelet"), { key: "a" }];
  const { out, err } = list([...writes, { key: "b", joins: true }], 2);
  assert.equal(out, "");
  assert.match(err, /expired events: 2\n/);
});

test("an operator's status updates are listed until it is named as a controller", () => {
  const writes = Array.from({ length: 11 }, (_, at) => node(at, 8, owner("operator", at, STATUS)));
  const { out, err } = list(writes, 1);
  assert.equal(out.match(/ by operator$/gm)!.length, 10);
  assert.match(err, /--controllers operator\n/);
  assert.equal(list(writes, 1, { controllers: "operator" }).out, "");
});

test("JSON names the manager, and has whole values", () => {
  const write = object("v1 Pod", { text: "x".repeat(1000) }, [owner("ann", 0)]);
  const [put, deletion] = list([write, {}], 0, { "write-out": "json" }).out.split("\n");
  const expected = { manager: "ann", kv: { value: btoa(write.value!) } };
  assert.partialDeepStrictEqual(JSON.parse(put!), expected);
  assert.equal(JSON.parse(deletion!).manager_unknown, "a deletion records none");
});

test("long lines are cut unless asked, also those of other data, which has no manager", () => {
  const long = "x".repeat(1000);
  const writes = [{ key: "a", value: long }, object("v1 Pod", { long }, [])];
  const { out, err } = list(writes, 0);
  assert.match(out, /^1 PUT a x{200}\[... 800 bytes\]\n/);
  assert.ok(!out.includes("x".repeat(201)));
  assert.match(err, /--full-lines/);
  assert.equal(list(writes, 0, { "full-lines": "true" }).out.split(long).length, 3);
});

test("a Secret stays hidden", () => {
  const writes = [{ value: secret("hush-1") }, { value: secret("hush-2") }, {}];
  for (const settings of [{}, { all: "true", "full-lines": "true" }]) {
    const { out, err } = list(writes, 0, settings);
    assert.doesNotMatch(out + err, /hush|aHVzaC/);
  }
});
