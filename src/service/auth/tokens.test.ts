import assert from "node:assert/strict";
import { test } from "node:test";
import type { Jwt } from "../../platform/crypto.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { CACHED_TOKEN_BYTES_MAX, JwtTokens } from "./jwt-tokens.ts";
import { SIMPLE_TOKENS_MAX, simpleToken, SimpleTokens } from "./simple-tokens.ts";

const ANN = { name: "ann", passwordHash: "" };

test("a full table drops the least recently used simple token", () => {
  const clock = new VirtualClock();
  const tokens = new SimpleTokens(clock, 60_000);
  const at = (index: number): string => simpleToken("a".repeat(16), index);
  for (let index = 1; index <= SIMPLE_TOKENS_MAX; index += 1) tokens.add(at(index), ANN);
  const oldest = [1, 2, 3].map((index) => tokens.find(at(index))!);
  clock.runFor(2000);
  oldest[0].use();
  tokens.add(at(SIMPLE_TOKENS_MAX + 1), ANN);
  assert.deepEqual(
    oldest.map((each) => each.use()),
    [true, false, true],
  );
});

test("a login through a member that uses JWT creates no guessable simple token", () => {
  const tokens = new SimpleTokens(new VirtualClock(), 1000);
  tokens.add(simpleToken("", 8), ANN);
  assert.equal(tokens.find(".7"), undefined);
});

test("a JWT is verified once, expires in the cache, and the cache is bounded", () => {
  const clock = new VirtualClock();
  let verifications = 0;
  const jwt: Jwt = {
    sign: () => {},
    verify: (_token, wallMs, done) => {
      verifications += 1;
      clock.defer(() => done({ username: "ann", revision: 1, expiresMs: wallMs + 5000 }));
    },
  };
  const platform = { clock, scheduler: new Scheduler(clock), memory: new MemoryBudget() };
  const tokens = new JwtTokens(platform, jwt, 0);
  const results: unknown[] = [];
  for (let i = 0; i < 2; i += 1) tokens.verify("t", (result) => results.push(result));
  clock.runFor(10);
  const credential = tokens.find("t")!;
  assert.equal(verifications, 1);
  assert.deepEqual(results, [credential, credential]);
  for (let bytes = 0; bytes < CACHED_TOKEN_BYTES_MAX; bytes += 8192)
    tokens.verify(String(bytes).padEnd(8192), () => {});
  clock.runFor(1000);
  assert.equal(tokens.find("t"), undefined);
  assert.equal(credential.use(), true);
  clock.runFor(4000);
  assert.equal(credential.use(), false);
});
