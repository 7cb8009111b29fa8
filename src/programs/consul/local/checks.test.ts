import assert from "node:assert/strict";
import { test } from "node:test";
import { AGENT_SERVICE_BODY } from "../model/definitions.ts";
import { testNode } from "../testing/node.ts";
import { addService } from "./changes.ts";
import { type CheckResult, CheckRunner } from "./checks.ts";

function setUp() {
  const node = testNode();
  const probes: { target: string; timeoutMs: number; end: (result: CheckResult) => void }[] = [];
  const runner = new CheckRunner(
    node.records,
    ({ TCP: target }, timeoutMs) => new Promise((end) => probes.push({ target, timeoutMs, end })),
  );
  const add = (fields: object) =>
    node.register({ Name: "web", Check: { CheckID: "c", TCP: "h:1", Interval: "5s", ...fields } });
  /** Starts what is due, and ends all probes with `Status`. Returns those probes. */
  const run = async (nowMs: number, Status = "passing") => {
    const done = runner.tick(nowMs);
    for (const { end } of probes) end({ Status, Output: "" });
    await done;
    return probes.splice(0);
  };
  return { ...node, probes, runner, add, run };
}

test("a probe runs once in its interval, and has a bounded time limit", async () => {
  for (const [fields, intervalMs, timeoutMs] of [
    [{}, 5000, 10_000],
    [{ Interval: "1ms", Timeout: "2s" }, 1000, 2000],
    [{ Timeout: "1h" }, 5000, 60_000],
  ] as const) {
    const { add, run, runner } = setUp();
    add(fields);
    assert.equal((await run(0))[0].timeoutMs, timeoutMs);
    assert.equal((await run(intervalMs - 1)).length, 0);
    assert.equal((await run(intervalMs)).length, 1);
    void runner.tick(1e6);
    assert.equal((await run(2e6)).length, 1, "a running probe is not started again");
  }
});

test("a status changes after enough equal results in a row", async () => {
  const { add, run, check } = setUp();
  add({ SuccessBeforePassing: 2, FailuresBeforeCritical: 3 });
  let seen = "";
  for (const [at, result] of "pcppccpccc".split("").entries()) {
    await run(at * 5000, result === "p" ? "passing" : "critical");
    seen += check("c")!.Status[0];
  }
  assert.equal(seen, "cccppppppc");
});

test("an earlier process's result ends with one failure, or when the node was down", async () => {
  for (const [events, expected] of [
    ["critical", "critical"],
    ["down", "critical"],
    ["down passing down", "passing"],
    ["passing down critical", "passing"],
    ["ttl down", "passing"],
  ]) {
    const { add, run, runner, check } = setUp();
    add({ Status: "passing", FailuresBeforeCritical: 3 });
    runner.markInherited();
    for (const [at, event] of events.split(" ").entries()) {
      if (event === "down") runner.failInherited();
      else if (event === "ttl") add({ TCP: "", Interval: 0, TTL: "1h" });
      else await run(at * 5000, event);
    }
    assert.equal(check("c")!.Status, expected, events);
  }
});

test("the result of a replaced check is dropped", async () => {
  for (const fields of [{ TCP: "h:2" }, { TCP: "", Interval: 0, TTL: "1s" }]) {
    const { add, runner, probes, check } = setUp();
    add({});
    const done = runner.tick(0);
    add(fields);
    probes[0].end({ Status: "passing", Output: "" });
    await done;
    assert.equal(check("c")!.Status, "critical");
  }
});

test("places are shared by permission and by user, go round, and a TTL needs none", async () => {
  for (const [names, Owner, places] of [
    ["shop Shop sHop shOp", "", 128],
    ["a b c", "ann", 256],
    ["a b c d e", "", 512],
  ] as const) {
    const { records, runner, probes, register, advance, check, run } = setUp();
    for (const ID of names.split(" ").flatMap((name) => [0, 1, 2, 3].map((at) => name + at))) {
      const Checks = Array.from({ length: 26 }, (_, at) => ({
        TCP: `${ID}:${at}`,
        Interval: "1s",
      }));
      const { service, checks } = AGENT_SERVICE_BODY({ ID, Name: ID.slice(0, -1), Checks }, "");
      records.change((plan) =>
        addService(plan, "a", { service, checks: checks.map((each) => ({ ...each, Owner })) }),
      );
    }
    register({ Name: "other", Check: { CheckID: "t", TTL: "1s", Status: "passing" } });
    void runner.tick(0);
    advance(1000);
    assert.equal(probes.length, places);
    assert.equal(check("t")!.Status, "critical");
    const first = await run(0, "critical");
    const second = await run(1000, "critical");
    assert.equal(second.length, places);
    assert.ok(first.every(({ target }) => target !== second[0].target));
  }
});
