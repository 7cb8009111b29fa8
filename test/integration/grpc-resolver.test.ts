/** The registry's resolver, with real grpc-js servers and channels. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { Client, registerGrpcResolver, Registry } from "../../src/client/index.ts";
import { skeinProgram, startServer } from "../compat/ctl/servers.ts";

const PATH = "/test.Echo/Name";
const POLL_MS = 10;
const encode = (text: string): Buffer => Buffer.from(text);

/** Starts a server that answers with `name`, and returns its port. */
function serve(t: TestContext, name: string, host = "127.0.0.1"): Promise<string> {
  const server = new grpc.Server();
  const answer: grpc.handleUnaryCall<string, string> = (_call, done) => done(null, name);
  server.register(PATH, answer, encode, String, "unary");
  t.after(() => server.forceShutdown());
  const bind = promisify(server.bindAsync.bind(server));
  return bind("127.0.0.1:0", grpc.ServerCredentials.createInsecure()).then(
    (port) => `${host}:${port}`,
  );
}

/** Returns a function that calls the service, and resolves with the answer or the error text. */
function dial(t: TestContext, target: string, options: grpc.ChannelOptions = {}) {
  const stub = new grpc.Client(target, grpc.credentials.createInsecure(), options);
  t.after(() => stub.close());
  const call = (): Promise<string> =>
    new Promise((resolve) => {
      stub.makeUnaryRequest(PATH, encode, String, "?", (error, name) =>
        resolve(error?.message ?? name!),
      );
    });
  return Object.assign(call, { channel: stub.getChannel() });
}

/** Waits until twelve calls in a row are spread as `expected` says, such as `6 a, 6 b`. */
async function untilSpread(call: () => Promise<string>, expected: RegExp): Promise<void> {
  for (;;) {
    const counts = new Map<string, number>();
    for (let left = 12; left > 0; left--) {
      const name = await call();
      counts.set(name, (counts.get(name) ?? 0) + 1);
    }
    if (
      expected.test(
        [...counts.keys()]
          .sort()
          .map((name) => `${counts.get(name)} ${name}`)
          .join(", "),
      )
    )
      return;
    await sleep(POLL_MS);
  }
}

test("grpc-js balances over the live instances of a service", { timeout: 120_000 }, async (t) => {
  const server = await startServer(skeinProgram());
  t.after(() => server.kill());
  using client = new Client({ endpoints: server.endpoint });
  const registry = new Registry(client);
  registerGrpcResolver(grpc, registry);
  const call = dial(t, "skein:///echo");
  assert.match(await call(), /UNAVAILABLE: .*"echo": it has no healthy instance/);
  assert.match(await dial(t, "skein:///a/b")(), /UNAVAILABLE: .*must not contain "\/"/);

  const register = (address: string) => registry.register("echo", { address, ttl: 120 });
  await register("not an address:x");
  const a = await register(await serve(t, "a"));
  await register(await serve(t, "b", "localhost"));
  await untilSpread(call, /^6 a, 6 b$/);
  await register(await serve(t, "c"));
  await untilSpread(call, /^4 a, 4 b, 4 c$/);

  const config = JSON.stringify({ loadBalancingConfig: [{ pick_first: {} }] });
  await untilSpread(dial(t, "skein:///echo", { "grpc.service_config": config }), /^12 [abc]$/);

  const sleepy = dial(t, "skein:///echo", { "grpc.client_idle_timeout_ms": 1000 });
  await sleepy();
  while (sleepy.channel.getConnectivityState(false) !== grpc.connectivityState.IDLE)
    await sleep(POLL_MS);
  await a.close();
  for (const each of [call, sleepy]) await untilSpread(each, /^6 b, 6 c$/);

  await server.kill();
  await untilSpread(call, /^6 b, 6 c$/);
  client.close();
  await untilSpread(call, /^6 b, 6 c$/);
  assert.match(await dial(t, "skein:///echo")(), /UNAVAILABLE: .*the client is closed/);
});

test("another module is refused", () => {
  assert.throws(() => registerGrpcResolver({} as never, {} as never), /1\.14 or newer/);
});
