import assert from "node:assert/strict";
import { test } from "node:test";
import type { StatusResult } from "../../../client/index.ts";
import type { MemberView } from "./poller.ts";
import { isWell, screenLines } from "./screen.ts";

test("a cluster is well only if every member answers, has a leader and has no error", () => {
  const good = { leader: 1n, errors: [] };
  const member = (status: Partial<StatusResult> | string) => ({ status }) as MemberView;
  const others = [good, "no answer", { ...good, leader: 0n }, { ...good, errors: ["alarm"] }];
  const results = others.map((other) => isWell({ members: [good, other].map(member) }));
  assert.deepEqual(results, [true, false, false, false]);
});

test("a member that is cut off from the leader is named", () => {
  const members = [1n, 1n, 0n].map((leader, at) => {
    const status = { leader, header: { memberId: BigInt(at + 1), clusterId: 1n }, errors: [] };
    return { name: `m${at}`, endpoint: "", status, activity: "" } as unknown as MemberView;
  });
  const lines = screenLines({ members, sizes: "", writes: null }, 80, 24);
  const alerts = lines.filter(({ style }) => style === "alert");
  assert.deepEqual(
    alerts.map(({ text }) => text.split(":")[0]),
    ["m2 has no leader"],
  );
});

test("watched writes are shown as rates", () => {
  const writers = [{ name: "/q/", isPrefix: true, manager: "m", writes: 50, bytes: 4000 }];
  const view = { members: [], sizes: "", writes: { windowMs: 2000, writes: 50, writers } };
  assert.match(screenLines(view, 80, 24).at(-1)!.text, /^\/q\/\* +25 +2.0 kB +m /);
});
