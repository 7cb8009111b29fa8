import assert from "node:assert/strict";
import { test } from "node:test";
import { EventEmitter, once } from "node:events";
import { type Client, EtcdError, GrpcCode } from "../../client/index.ts";
import { Members } from "./members.ts";
import { eventsOf, FakeEtcd } from "./testing/fake-etcd.ts";
import { eventsAfter } from "./watch/events.ts";

test("a lost connection aborts only the work that requires one connection", async () => {
  const events = Object.assign(new EventEmitter(), { kv: { range: async () => ({}) } });
  const member = { endpoint: "a", client: events as unknown as Client };
  for (const isRequired of [false, true]) {
    await new Members([member], 1000).attempt(member, AbortSignal.any([]), async (session) => {
      if (isRequired) session.requireOneConnection();
      events.emit("disconnected", { reason: "reset" });
      assert.equal(session.signal.reason?.code, isRequired ? "Unavailable" : undefined);
    });
    assert.equal(events.listenerCount("disconnected"), 0);
  }
});

test("the time limits double while members time out over their history", async () => {
  const limitsMs: number[] = [];
  const range = async (_: string, { timeoutMs }: { timeoutMs: number }) => {
    limitsMs.push(timeoutMs);
    throw new EtcdError(GrpcCode.deadlineExceeded, "context deadline exceeded");
  };
  const client = Object.assign(new EventEmitter(), { kv: { range } }) as unknown as Client;
  const member = { endpoint: "a", client };
  const members = new Members([member], 1);
  const behind = [{ created: true, revision: 9 }];
  const current = [{ created: true, revision: 1 }];
  const caughtUp = [{ created: true, revision: 2 }, { events: eventsOf(2, "a=1") }];
  for (const responses of [current, behind, behind, current, current, caughtUp]) {
    using etcd = Object.assign(new FakeEtcd([]), { responses });
    const attempt = members.attempt(member, AbortSignal.any([]), async ({ patience, signal }) => {
      await assert.rejects(async () => {
        for await (const _ of eventsAfter({ ...etcd.session, patience }, 1));
      }, /has ended the watch/);
      await once(signal, "abort");
      signal.throwIfAborted();
    });
    await assert.rejects(attempt, /the member is down/);
  }
  assert.deepEqual(limitsMs, [1, 1, 2, 4, 4, 1]);
});

test("another cluster is backed up only if most endpoints answer, and all name it", async () => {
  // Each letter is the cluster id of an endpoint, and `-` is silent. The backup is of `a`.
  const cases = [
    { answers: "aa-", wanted: "a", usable: "aa-" },
    { answers: "aab", wanted: "a", usable: "aa" },
    { answers: "--b", wanted: "a", usable: "--" },
    { answers: "-b", wanted: "a", usable: "-" },
    { answers: "abb", wanted: "a", usable: "a" },
    { answers: "bc", wanted: "a", usable: "" },
    { answers: "-bb", wanted: "b", usable: "-bb" },
  ];
  for (const { answers, wanted, usable } of cases) {
    const list = answers.split("").map((endpoint) => {
      const range = async () => {
        if (endpoint === "-") throw new EtcdError(GrpcCode.unavailable, "down");
        return { header: { clusterId: BigInt(`0x${endpoint}`) } };
      };
      return { endpoint, client: { kv: { range } } as unknown as Client };
    });
    const members = new Members(list, 1000);
    assert.equal(await members.survey("a", AbortSignal.any([])), wanted, answers);
    const endpoints = members.inTurn().map(({ endpoint }) => endpoint);
    assert.equal(endpoints.join(""), usable, answers);
    assert.equal(members.problem === null, usable === answers, answers);
  }
});
