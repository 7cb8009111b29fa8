import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import net from "node:net";
import { tmpdir } from "node:os";
import { test, type TestContext } from "node:test";
import type { MessagePort } from "node:worker_threads";
import { needs } from "../../../base/testing/needs.ts";
import type { Address, Listener } from "../../network.ts";
import type { NodeSocket } from "../network.ts";
import { Acceptor } from "./acceptor.ts";

const TCP: Address = { kind: "tcp", host: "127.0.0.1", port: 0 };
const LISTENER = 7;

/** The acceptors of three threads, of which the first listens. Its ports only pretend to move. */
async function setUp(t: TestContext, max: number, address = TCP) {
  const openCount = new SharedArrayBuffer(4);
  const sockets: NodeSocket[] = [];
  const hooks = {
    move: (port: EventEmitter, message: { stream: net.Socket }): unknown =>
      port.emit("message", message),
  };
  const acceptorOf = (name: string, ports: EventEmitter[]): Acceptor =>
    new Acceptor({ openCount, ports: ports as unknown as MessagePort[] }, (listener, socket) => {
      assert.equal(listener, LISTENER);
      sockets.push(socket);
      t.after(() => socket.destroy());
      socket.write(Buffer.from(name));
    });
  const ports = ["b", "c"].map((name) => {
    const remote = new EventEmitter();
    acceptorOf(name, [remote]);
    const postMessage = (message: { stream: net.Socket }, moved: unknown[]): void => {
      assert.equal(moved[0], message.stream);
      hooks.move(remote, message);
    };
    return Object.assign(new EventEmitter(), { postMessage });
  });
  const listener = (await new Promise<Listener | Error>((ready) =>
    acceptorOf("a", ports).listen({ listener: LISTENER, address, max }, ready),
  )) as Listener;
  t.after(() => listener.close());
  /** The threads that serve the next connections, with "-" for each that is closed instead. */
  const connect = async (count: number): Promise<string> => {
    let names = "";
    while (names.length < count) {
      const client = net.connect(listener.address).setEncoding("latin1");
      t.after(() => client.destroy());
      names += await new Promise<string>((resolve) => {
        client.on("data", resolve).on("close", () => resolve("-"));
      });
    }
    return names;
  };
  return { sockets, hooks, connect };
}

test("the threads take turns, and share one limit of open connections", async (t) => {
  const { sockets, connect } = await setUp(t, 4);
  assert.equal(await connect(5), "bcab-");
  await once(sockets[0]!.stream.destroy(), "close");
  assert.equal(await connect(2), "c-");
});

test(
  "connections to a unix socket stay in the thread that listens",
  needs("unix sockets"),
  async (t) => {
    const path = `${tmpdir()}/skein-acceptor-${process.pid}`;
    const { connect } = await setUp(t, 2, { kind: "unix", path });
    assert.equal(await connect(3), "aa-");
  },
);

for (const [rule, fault, names] of [
  ["a connection that cannot be moved is served in place", "refused", "a---"],
  ["a connection that the sender loses frees its place", "sender", "--a-"],
  ["a connection that the receiver loses frees its place", "receiver", "--a-"],
] as const) {
  test(rule, async (t) => {
    const { hooks, connect } = await setUp(t, 1);
    hooks.move = (port, { stream }) => {
      if (fault !== "refused") stream.destroy();
      if (fault !== "receiver") throw new Error("EMFILE");
      port.emit("messageerror");
    };
    assert.equal(await connect(4), names);
  });
}
