/** Throw-away members and clusters: `import { testMember } from "skeindb/testing"`. */

import type { Client } from "../client/client.ts";
import type { ByteSocket, Network } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import { type EmbeddedMember, startEmbedded } from "./embedded-member.ts";
import type { MemberOptions } from "./options.ts";
import {
  expireLease,
  InMemoryCluster,
  type LeaseHolder,
  type TestCluster,
} from "./test-cluster.ts";
import { setImmediate } from "../base/node/real-time.ts";

export type { LeaseHolder, TestCluster, TestClusterMember } from "./test-cluster.ts";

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
  /** Ends a lease now; see `TestCluster.expireLease`. */
  expireLease(lease: LeaseHolder): Promise<void>;
  /** Closes the client and the member, and discards the data. Idempotent. */
  close(): Promise<void>;
}

/** bcrypt's lowest cost. The default would add 50 ms to each login of a test. */
const TEST_FLAGS = { "bcrypt-cost": 4 };
/** Larger clusters are not advised, and would only slow the test down. */
const SIZE_MAX = 9;

/**
 * Starts a member with an empty store. With `context`, it is closed when the test ends; otherwise
 * use `await using` or `close`, as in Jest and Deno. The member and its clients ignore fake timers.
 * @example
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
  return startFor("testMember", first, second, async (options) => {
    const own = {
      ...options,
      inMemory: true,
      listenClientUrls: ["http://127.0.0.1:0"],
      flags: { ...TEST_FLAGS, ...options.flags },
    };
    const sockets: ByteSocket[] = [];
    const adapt = (platform: Platform): Platform => recordingClients(platform, sockets);
    const { embedded, member } = await startEmbedded(own, { adapt });
    const close = (): Promise<void> => {
      // A graceful shutdown would wait seconds for a client that does not answer.
      for (const socket of sockets.splice(0)) socket.destroy();
      return embedded.close();
    };
    return {
      client: embedded.client(),
      endpoints: member.clientUrls,
      member: embedded,
      expireLease: (lease: LeaseHolder) => expireLease(member, lease),
      close,
      [Symbol.asyncDispose]: close,
    };
  });
}

/**
 * Starts a cluster with an empty store, whose members can be stopped, crashed, frozen or cut off.
 * With `context`, it is closed when the test ends; otherwise use `await using` or `close`.
 * @throws RangeError by rejection, for an invalid `size`.
 * @example
 * ```ts
 * const cluster = await testCluster(t);
 * (await cluster.leader()).freeze();
 * await cluster.client.kv.get("a"); // another member answers
 * ```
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
  return startFor("testCluster", first, second, ({ size = 3, ...options }) => {
    if (!Number.isInteger(size) || size < 1 || size > SIZE_MAX) {
      throw new RangeError(`testCluster: size must be an integer from 1 to ${SIZE_MAX}`);
    }
    return InMemoryCluster.start(size, { ...options, flags: { ...TEST_FLAGS, ...options.flags } });
  });
}

/** A platform that adds the socket of each client to `sockets`. */
function recordingClients(platform: Platform, sockets: ByteSocket[]): Platform {
  const network = platform.clientNetwork ?? platform.network;
  const clientNetwork: Network = {
    connect: network.connect.bind(network),
    listen: (address, accept, ready) =>
      network.listen(
        address,
        (socket) => {
          sockets.push(socket);
          accept(socket);
        },
        ready,
      ),
  };
  return { ...platform, clientNetwork };
}

/** @throws TypeError if `first` is the `done` callback that Jest passes instead of a context. */
function refuseCallback(name: string, first: object | undefined): void {
  // Vitest's context is a function too.
  if (typeof first !== "function" || isContext(first)) return;
  const error = new TypeError(
    `${name} got a "done" callback, because Jest and Mocha pass no test context. ` +
      `Remove the parameter of your test function, and write:\n\n` +
      `  let server;\n` +
      `  beforeEach(async () => { server = await ${name}(); });\n` +
      `  afterEach(() => server.close());\n`,
  );
  // Jest records the rejection, but would still wait for `done` until its time limit.
  if (first.name === "done") setImmediate(() => (first as (error: Error) => void)(error));
  throw error;
}

/** @throws TypeError if `first` comes from `Deno.test`, which has no hook for its end. */
function refuseDenoContext(name: string, first: object | undefined): void {
  if (first === undefined || !("step" in first) || isContext(first)) return;
  throw new TypeError(
    `${name} cannot close its server through the context of Deno.test. ` +
      `Leave that argument out, and write:\n\n  await using server = await ${name}();\n`,
  );
}

async function startFor<Options extends object, Started extends { close(): Promise<void> }>(
  name: string,
  first: TestContext | Options | undefined,
  second: Options | undefined,
  start: (options: Partial<Options>) => Promise<Started>,
): Promise<Started> {
  refuseCallback(name, first);
  refuseDenoContext(name, first);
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
