import { after, test, type TestContext, type TestOptions } from "node:test";
import type { Logger } from "../../logger.ts";
import type { Network } from "../../network.ts";
import { NodeClock } from "../clock.ts";
import { IoThreads } from "../io/io-threads.ts";
import { NodeNetwork } from "../network.ts";

/** A test's context. With `io`, its sockets and handshakes run in those threads. */
export type NetworkTest = TestContext & { readonly io?: IoThreads };

type Body = (t: NetworkTest) => Promise<void>;

/** Returns a `test` that runs its body twice: on the main thread, and with two I/O threads. */
export function testOfBothNetworks(): (
  name: string,
  ...rest: [Body] | [TestOptions, Body]
) => void {
  const logger: Logger = { enabled: () => false, log: () => {}, with: () => logger };
  const onFailure = (error: Error): never => {
    throw error;
  };
  const io = new IoThreads({ count: 2, clock: new NodeClock(), logger, onFailure });
  after(() => io.close());
  return (name, ...rest) => {
    const [options, body] = rest.length === 1 ? [{}, rest[0]] : rest;
    void test(name, options, body);
    void test(`with I/O threads: ${name}`, options, async (t) => {
      // The connections of the previous test must not count against this one's limit.
      await io.flush();
      await body(Object.assign(t, { io }));
    });
  };
}

/** The network that the test is about. */
export function networkOf({ io }: NetworkTest, maxConnections = Infinity): Network {
  return io?.network("client", maxConnections) ?? new NodeNetwork({ maxConnections });
}
