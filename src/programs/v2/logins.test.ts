import assert from "node:assert/strict";
import { test } from "node:test";
import { stub } from "../../base/testing/stub.ts";
import { type Client, EtcdError } from "../../client/index.ts";
import type { Exchange } from "../../edge/http/exchange.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { Logins } from "./logins.ts";
import { DENIED } from "./testing/memory-cluster.ts";
import { errorText } from "./testing/tree.ts";

const BAD_TOKEN = new EtcdError(16, "etcdserver: invalid auth token");
const BAD_LOGIN = new EtcdError(
  3,
  "etcdserver: authentication failed, invalid user ID or password",
);
const REFUSED = "110 Insufficient credentials";

test("a request runs with the token of its own login, and never without a token", async () => {
  const logins = new Logins(
    stub<Client>({
      platform: new VirtualClock(),
      auth: {
        authenticate: (token, password) =>
          password === "p:w" ? Promise.resolve(stub({ token })) : Promise.reject(BAD_LOGIN),
      },
    }),
  );
  const { signal } = new AbortController();
  for (const [authorization, outcome, user] of [
    [`Basic ${btoa("ann:p:w")}`, "done", "ann"],
    [`basic ${btoa("ann:p:w")}`, "done", "ann"],
    [`Basic ${btoa("ann:p")}`, REFUSED, null],
    [`Basic ${btoa("bob:p:w")}`, REFUSED, "bob"],
    [`Basic ${btoa("\xef\xbf\xbd:p:w")}`, REFUSED, "\ufffd"],
    [`Basic ${btoa("\xff:p:w")}`, REFUSED, null],
    [`Bearer ${btoa("ann:p:w")}`, REFUSED, null],
    ["", REFUSED, null],
  ] as const) {
    let identified: string | null = null;
    const request = { headers: new Map([["authorization", authorization]]), remoteAddress: "a:1" };
    const exchange = stub<Exchange>({ signal, request, identify: (name) => (identified = name) });
    const result = logins.run(exchange, ({ options: { token, forwardedFor } }) => {
      assert.ok(Boolean(token) && forwardedFor === "a:1");
      if (token === "ann") return Promise.resolve("done");
      throw token === "bob" ? DENIED : BAD_TOKEN;
    });
    assert.equal(await result.catch(errorText), outcome);
    assert.equal(identified, user);
  }
});
