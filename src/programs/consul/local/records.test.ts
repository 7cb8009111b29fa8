import assert from "node:assert/strict";
import { test } from "node:test";
import { checkKey } from "../store/tables.ts";
import { testNode } from "../testing/node.ts";
import { addChecks, removeService, setMaintenance } from "./changes.ts";

const web = (fields: object = {}) => ({
  Name: "web",
  Check: { CheckID: "c", TTL: "10s", Status: "passing", ...fields },
});
type Node = ReturnType<typeof testNode>;

function expiresIn({ advance, check, records, clock }: Node, ms: number): void {
  advance(ms - 1);
  assert.equal(check("c")!.Status, "passing");
  assert.equal(records.hasExpiry, false);
  clock.nowMs += 1;
  assert.ok(records.hasExpiry);
  advance(0);
  assert.equal(check("c")!.Status, "critical");
  assert.equal(records.hasExpiry, false);
}

test("only a heartbeat, a refusal of heartbeats or a new TTL moves a deadline", () => {
  const cases: [(node: Node) => void, number][] = [
    [(node) => node.beat("c"), 10_000],
    [(node) => node.records.excuse(), 10_000],
    [(node) => node.records.renew(checkKey("a", "other")), 6000],
    [(node) => node.register({ Name: "web", Tags: ["new"] }), 6000],
    [(node) => node.register(web({ TTL: "1s" })), 1000],
  ];
  for (const [event, leftMs] of cases) {
    const node = testNode();
    node.register(web());
    node.advance(4000);
    node.records.unsaved.clear();
    event(node);
    if (leftMs !== 6000) assert.deepEqual([...node.records.unsaved], ["web"]);
    expiresIn(node, leftMs);
  }
});

test("a probe has no deadline, and a refusal of heartbeats revives no check", () => {
  const { register, records, advance, check, beat } = testNode();
  register({
    Name: "web",
    Checks: [web().Check, { CheckID: "p", TCP: "h:1", Interval: "1s", Status: "passing" }],
  });
  beat("c", "warning", "slow");
  advance(10_000);
  records.excuse();
  records.renew(checkKey("a", "p"));
  advance(1);
  assert.equal(check("c")!.Status, "critical");
  assert.equal(check("p")!.Status, "passing");
  assert.equal(check("c")!.Output, "TTL expired (last output before timeout follows): slow");
});

test("a restart keeps what is left of a TTL, and never gives more than a whole one", () => {
  const first = testNode();
  first.register(web());
  first.advance(1000);
  const saved = first.records.instance("web");
  const unknown = { ...saved, Checks: [{ ...saved.Checks[0], DeadlineUnixMs: 0 }] };
  for (const [instance, startMs, restoreMs, leftMs] of [
    [saved, 4000, 0, 6000],
    [saved, 4000, 60_000, 6000],
    [saved, -3_600_000, 0, 10_000],
    [saved, 10_000, 0, 0],
    [unknown, 60_000, 0, 10_000],
  ] as const) {
    const next = testNode(1e12 + startMs);
    next.advance(restoreMs);
    next.records.restore([instance]);
    assert.deepEqual(next.records.instance("web").Service, saved.Service);
    if (leftMs > 0) expiresIn(next, leftMs);
    assert.equal(next.check("c")!.Status, "critical");
  }
});

test("an instance is removed only after an unbroken critical period of at least a minute", () => {
  const cases: [string, (node: Node) => void, number][] = [
    ["1s", () => {}, 30_000],
    ["2m", (node) => node.beat("c", "critical", "again"), 90_000],
    ["2m", (node) => ["warning", "critical"].forEach((each) => node.beat("c", each)), 120_000],
    ["2m", (node) => node.records.excuse(), 120_000],
  ];
  for (const [DeregisterCriticalServiceAfter, event, leftMs] of cases) {
    const node = testNode();
    node.register(web({ Status: "critical", DeregisterCriticalServiceAfter }));
    node.register({ ...web({ CheckID: "kept", Status: "critical" }), Name: "db" });
    node.records.change((plan) =>
      addChecks(plan, "a", [{ ...node.check("c")!, CheckID: "own", ServiceID: "" }]),
    );
    node.advance(30_000);
    event(node);
    node.advance(leftMs - 1);
    assert.ok(node.check("c"));
    node.advance(1);
    assert.deepEqual(node.records.instance("web"), { ID: "web", Service: null, Checks: [] });
    assert.ok(node.check("kept") && node.check("own"));
  }
});

test("a new registration keeps the state of its checks, and the other checks unless told", () => {
  const { register, beat, check, records } = testNode();
  register(web());
  beat("c", "warning", "note");
  for (const reason of ["first", "second"])
    records.change((plan) => setMaintenance(plan, "a", "web", reason));
  register({ ...web(), Tags: ["x"], Address: "::1", Port: 1 });
  const { Status, Notes, ServiceTags } = check("_service_maintenance:web")!;
  assert.equal(Status, "critical");
  assert.equal(Notes, "first");
  assert.deepEqual(ServiceTags, ["x"]);
  assert.deepEqual(records.instance("web").Service!.TaggedAddresses!["lan_ipv6"], {
    Address: "::1",
    Port: 1,
  });
  register(web(), true);
  assert.deepEqual(
    records.instance("web").Checks.map(({ Check }) => Check.Status + Check.Output),
    ["warningnote"],
  );
  for (const reason of ["", null]) {
    records.change((plan) => setMaintenance(plan, "a", "", reason));
    assert.equal(check("_node_maintenance")?.IsLocal, reason === null ? undefined : true);
  }
});

test("a refused change leaves nothing behind", () => {
  const { register, records } = testNode();
  for (const body of [{ Name: "consul" }, web({ CheckID: "serfHealth" }), web({ Status: "fine" })])
    assert.throws(() => register(body), { status: 400 });
  assert.throws(() => records.change((plan) => setMaintenance(plan, "a", "web", "")), {
    status: 404,
  });
  records.change((plan) => removeService(plan, "a", "web"));
  assert.equal(records.instance("web").Service, null);
  assert.equal(records.unsent.size, 0);
});
