import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import { FakeCluster } from "../testing/fake-cluster.ts";
import type { CallOptions } from "./channel.ts";
import { PasswordCredentials } from "./credentials.ts";
import { type Method, METHODS } from "./method.ts";
import type { Pool } from "./pool.ts";
import type { Rpc } from "./rpc.ts";
import { TokenCheck } from "./token-check.ts";

const OLD = "simple.100";
const TIMEOUT_MS = 1500;
const PAUSE_MS = 2000;
const LOGIN_PAUSE_MS = 10_000;
const INVALID = new EtcdError(GrpcCode.unauthenticated, "etcdserver: invalid auth token");
const UNAVAILABLE = new EtcdError(GrpcCode.unavailable, "etcdserver: no leader");
const LATE = new EtcdError(GrpcCode.deadlineExceeded, "context deadline exceeded");
const WRONG_PASSWORD = new EtcdError(
  GrpcCode.invalidArgument,
  "etcdserver: authentication failed, invalid user ID or password",
);
const NO_AUTH = new EtcdError(
  GrpcCode.failedPrecondition,
  "etcdserver: authentication is not enabled",
);

/** After how many ms a member answers, and with which error. */
type Answer = readonly [delayMs: number, error: EtcdError | null];
const AT_ONCE: Answer = [0, null];
const HELD: Answer = [TIMEOUT_MS, LATE];

/** A client that has logged in as `token`, and has one running call with each of `running`. */
async function newRig(token = OLD, running: readonly (string | undefined)[] = [OLD]) {
  const cluster = new FakeCluster(1);
  const member = { withToken: HELD, withoutToken: AT_ONCE, login: token as string | EtcdError };
  const seen = { checks: 0, logins: -1, interrupted: [] as (string | undefined)[], reason: "" };
  const unary = async (method: Method, _request: Uint8Array, options: CallOptions) => {
    if (method === METHODS.authenticate) {
      seen.logins++;
      if (member.login instanceof EtcdError) throw member.login;
      return pb.encodeAuthenticateResponseToBytes({ header: undefined, token: member.login });
    }
    if (options.token !== undefined) seen.checks++;
    const [delayMs, error] = options.token === undefined ? member.withoutToken : member.withToken;
    if (delayMs > 0) await new Promise<void>((resolve) => cluster.startTimer(delayMs, resolve));
    if (error !== null) throw error;
    return new Uint8Array(0);
  };
  const rpc = { unary } as unknown as Rpc;
  const credentials = new PasswordCredentials(cluster, "user", "secret", 1000);
  credentials.bind(rpc);
  const logIn = () => new Promise((resolve) => void credentials.renew(resolve));
  await logIn();
  const connection = {
    calls: () => running.map((ownToken) => ({ ownToken })),
    interrupt({ ownToken }: { ownToken: string | undefined }, reason: string): void {
      seen.interrupted.push(ownToken);
      seen.reason = reason;
    },
  };
  const pool = { connections: () => [connection] } as unknown as Pool;
  const check = new TokenCheck(cluster, pool, rpc, credentials);
  /** Reports an overdue call, and lets this time pass. */
  const suspect = (ms = TIMEOUT_MS): Promise<void> => {
    check.suspect();
    return cluster.advance(ms);
  };
  return { member, seen, credentials, logIn, suspect };
}

for (const [name, withToken, withoutToken, logins] of [
  ["is held", HELD, AT_ONCE, 1],
  ["is held, and a call without one is refused", HELD, [0, INVALID], 1],
  ["is called invalid only at the deadline", [TIMEOUT_MS - 1, INVALID], AT_ONCE, 1],
  ["is accepted", AT_ONCE, AT_ONCE, 0],
  ["is accepted slowly", [TIMEOUT_MS - 1, null], AT_ONCE, 0],
  ["is refused in time", [TIMEOUT_MS / 2, INVALID], AT_ONCE, 0],
  ["gets no response from a silent cluster", HELD, HELD, 0],
  ["is held, and then the leader is lost", HELD, [0, UNAVAILABLE], 0],
  ["gets no response from a cluster without a leader", [0, UNAVAILABLE], [0, UNAVAILABLE], 0],
] as const) {
  test(`a token that ${name} causes ${logins} logins`, async () => {
    const { member, seen, suspect } = await newRig();
    Object.assign(member, { withToken, withoutToken });
    await suspect(2 * TIMEOUT_MS);
    assert.equal(seen.logins, logins);
  });
}

test("only a simple token is checked", async () => {
  for (const token of ["head.claims.signature", "head.claims.123", "simple.12a"]) {
    const { seen, suspect } = await newRig(token);
    await suspect();
    assert.equal(seen.checks, 0, token);
  }
});

for (const [withToken, pauseMs] of [
  [AT_ONCE, PAUSE_MS],
  [HELD, TIMEOUT_MS + LOGIN_PAUSE_MS],
] as const) {
  test(`the next check begins no sooner than after ${pauseMs} ms`, async () => {
    const { member, seen, suspect } = await newRig();
    member.withToken = withToken;
    for (let ms = 0; ms < pauseMs; ms += 500) await suspect(500);
    assert.equal(seen.checks, 1);
    await suspect();
    assert.equal(seen.checks, 2);
  });
}

test("a token that was replaced during its check causes no further login", async () => {
  const { member, seen, logIn, suspect } = await newRig();
  await suspect(1);
  member.login = "simple.101";
  await logIn();
  await suspect();
  assert.equal(seen.logins, 1);
});

test("a login interrupts only the calls whose token has a higher index", async () => {
  const running = ["a.49", "b.50", "c.51", "head.claims.signature", undefined];
  const { member, seen, logIn } = await newRig(OLD, running);
  member.login = "simple.50";
  await logIn();
  assert.deepEqual(seen.interrupted, ["c.51"]);
  assert.match(seen.reason, /before a restore/u);
});

for (const [error, interrupted, isReady, token] of [
  [WRONG_PASSWORD, [OLD], false, OLD],
  [NO_AUTH, [OLD], true, undefined],
  [UNAVAILABLE, [], true, OLD],
  [LATE, [], true, OLD],
] as const) {
  test(`after ${error.code} for the new login, ${interrupted.length} held calls end`, async () => {
    const { member, seen, credentials, suspect } = await newRig(OLD, [OLD, undefined]);
    member.login = error;
    await suspect(2 * TIMEOUT_MS);
    assert.deepEqual(seen.interrupted, interrupted);
    assert.equal(credentials.ready, isReady);
    assert.equal(credentials.token, token);
    assert.equal(seen.logins, 1);
  });
}

test("a later login that finds no token to replace interrupts no call", async () => {
  for (const error of [WRONG_PASSWORD, NO_AUTH]) {
    const { member, seen, logIn, suspect } = await newRig();
    await suspect();
    member.login = error;
    await logIn();
    assert.deepEqual(seen.interrupted, []);
  }
});
