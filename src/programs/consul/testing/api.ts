// The HTTP API of the node `a`, on a cluster in memory and without sockets.

import { stub } from "../../../base/testing/stub.ts";
import { type Exchange, HttpError } from "../../../edge/http/exchange.ts";
import { ConsulApi } from "../http/api.ts";
import type { ApiParts } from "../http/request.ts";
import { NODE } from "../store/records.ts";
import { TestCluster } from "./cluster.ts";
import { testNode } from "./node.ts";

/** The memory that a request has taken, and the user for whom it counts. */
interface Account {
  bytes: number;
  user?: string;
}

function exchangeOf(line: string, body: string, headers: Record<string, string>, account: Account) {
  const [method, path] = line.split(" ");
  let woken = Promise.withResolvers<void>();
  return stub<Exchange>({
    request: {
      method,
      target: `/v1/${path}`,
      headers: new Map(Object.entries(headers)),
      remoteAddress: "host:1",
    },
    signal: new AbortController().signal,
    body: async (bytesMax) => (body.length > bytesMax ? null : Buffer.from(body)),
    identify: (user) => void (account.user = user),
    allowHalfClose: () => {},
    charge(bytes) {
      account.bytes += bytes;
      if (!(account.bytes >= 0))
        throw new HttpError(503, "the request returns memory that it has not taken");
    },
    step: async (work) => work(),
    async run(work) {
      for (;;) {
        const step = work.next();
        if (step.done) return step.value;
      }
    },
    wake: () => woken.resolve(),
    async until(condition) {
      while (!condition()) await (woken = Promise.withResolvers()).promise;
    },
  });
}

/** Requests have the token of `ann`, unless they have other headers. */
export function testApi(defaultLogin?: string) {
  const cluster = new TestCluster();
  const node = testNode();
  const stop = new AbortController();
  const timers: { delayMs: number; fire: () => void }[] = [];
  /** What the endpoints have told the agent to do. */
  const actions: string[] = [];
  const action = (name: string) => async () => void actions.push(name);
  const parts = stub<ApiParts>({
    mirror: cluster.mirror,
    writer: cluster.writer,
    permissions: cluster.permissions,
    membership: {
      node: NODE({ Node: "a" }, ""),
      isAlive: true,
      leave: action("leave"),
      tick: action("tick"),
    },
    local: {
      records: node.records,
      isRestored: true,
      refusal: null,
      async commit(plan) {
        actions.push("commit");
        node.records.commit(plan);
      },
      reload: action("reload"),
      flush: action("flush"),
    },
    defaultLogin,
    onLeft: () => {},
    datacenter: "dc1",
    timers: {
      random: () => 0.5,
      startTimer: (delayMs, fire) => timers.push({ delayMs, fire }),
      cancelTimer: () => void timers.pop(),
    },
    stopping: stop.signal,
    waiting: new Set<Exchange>(),
    turns: new Map<string, Set<Exchange>>(),
  });
  const api = new ConsulApi(
    parts,
    stub({ counters: () => stub({ with: () => stub({ add() {} }) }), sampled() {} }),
  );

  /** `line` is the method and the path below `/v1/`. */
  async function send(
    line: string,
    body: string | object = "",
    headers: Record<string, string> = { "x-consul-token": "ann:pw" },
  ) {
    const account: Account = { bytes: 0 };
    const sent = typeof body === "string" ? body : JSON.stringify(body);
    const answer = (await api.handle(exchangeOf(line, sent, headers, account)))!;
    const text =
      "pieces" in answer ? [...answer.pieces].join("") : Buffer.from(answer.body).toString();
    return { status: answer.status, headers: Object.fromEntries(answer.headers), text, account };
  }

  /** Like `send`, but returns the status and the body as one text. */
  async function ask(...request: Parameters<typeof send>): Promise<string> {
    const { status, text } = await send(...request);
    return `${status} ${text}`.trim();
  }
  return { cluster, node, parts, stop, timers, actions, send, ask };
}
