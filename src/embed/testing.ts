/** Throw-away members and clusters: `import { testMember } from "skeindb/testing"`. */

import type { Client } from "../client/client.ts";
import { type EmbeddedMember, startMember } from "./embedded-member.ts";
import type { MemberOptions } from "./options.ts";
import { InMemoryCluster, type TestCluster } from "./test-cluster.ts";

export type { TestCluster, TestClusterMember } from "./test-cluster.ts";

/** The context that `node:test` or Vitest passes to a test function. */
export type TestContext =
  | { onTestFinished(cleanup: () => Promise<void>): void }
  | { after(cleanup: () => Promise<void>): void };

export type TestMemberOptions = Pick<MemberOptions, "flags" | "onLog">;

export interface TestClusterOptions extends TestMemberOptions {
  /** The number of members, from 1 to 9. Default: 3. */
  readonly size?: number;
}

/** A member with an empty store in memory. */
export interface TestMember extends AsyncDisposable {
  /** A client of the member. */
  readonly client: Client;
  /** The member's URL on a free loopback port, for any other etcd client or program. */
  readonly endpoints: readonly string[];
  readonly member: EmbeddedMember;
  /** Closes the client and the member, and discards the data. Idempotent. */
  close(): Promise<void>;
}

/** bcrypt's lowest cost. The default would add 50 ms to each login of a test. */
const TEST_FLAGS = { "bcrypt-cost": 4 };
/** Larger clusters are not advised, and would only slow the test down. */
const SIZE_MAX = 9;

/**
 * Starts a member with an empty store. With `context`, it is closed when the test ends; otherwise
 * use `await using` or `close`.
 *
 * ```ts
 * test("stores a value", async (t) => {
 *   const { client } = await testMember(t);
 * });
 * ```
 */
export function testMember(options?: TestMemberOptions): Promise<TestMember>;
export function testMember(context: TestContext, options?: TestMemberOptions): Promise<TestMember>;
export function testMember(
  first?: TestContext | TestMemberOptions,
  second?: TestMemberOptions,
): Promise<TestMember> {
  return startFor(first, second, async (options) => {
    const member = await startMember({
      ...options,
      inMemory: true,
      listenClientUrls: ["http://127.0.0.1:0"],
      flags: { ...TEST_FLAGS, ...options.flags },
    });
    const close = (): Promise<void> => member.close();
    const client = member.client();
    return { client, endpoints: member.clientUrls, member, close, [Symbol.asyncDispose]: close };
  });
}

/**
 * Starts a cluster with an empty store, whose members can be stopped, restarted and cut off. With
 * `context`, it is closed when the test ends; otherwise use `await using` or `close`.
 * @throws RangeError by rejection, for an invalid `size`.
 */
export function testCluster(options?: TestClusterOptions): Promise<TestCluster>;
export function testCluster(
  context: TestContext,
  options?: TestClusterOptions,
): Promise<TestCluster>;
export function testCluster(
  first?: TestContext | TestClusterOptions,
  second?: TestClusterOptions,
): Promise<TestCluster> {
  return startFor(first, second, ({ size = 3, ...options }) => {
    if (!Number.isInteger(size) || size < 1 || size > SIZE_MAX) {
      throw new RangeError(`testCluster: size must be an integer from 1 to ${SIZE_MAX}`);
    }
    return InMemoryCluster.start(size, { ...options, flags: { ...TEST_FLAGS, ...options.flags } });
  });
}

async function startFor<Options extends object, Started extends { close(): Promise<void> }>(
  first: TestContext | Options | undefined,
  second: Options | undefined,
  start: (options: Partial<Options>) => Promise<Started>,
): Promise<Started> {
  if (first === undefined || !isContext(first)) return start(first ?? {});
  const starting = start(second ?? {});
  // Registered before the start ends, so that a test that times out leaves nothing running.
  const cleanup = (): Promise<void> =>
    starting.then(
      (started) => started.close(),
      () => {},
    );
  if ("onTestFinished" in first) first.onTestFinished(cleanup);
  else first.after(cleanup);
  return starting;
}

function isContext(value: object): value is TestContext {
  return "onTestFinished" in value || "after" in value;
}
