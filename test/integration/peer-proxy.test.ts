import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";
import { PeerProxy } from "../../src/cli/cluster/peer-proxy.ts";
import { freePorts } from "./server-process.ts";

test("a cut holds a member's traffic in both directions, until it heals", async (t) => {
  const [cut, second, third] = (await freePorts(3)) as [number, number, number];
  const echo = net.createServer((socket) => socket.on("error", () => {}).pipe(socket));
  await once(echo.listen(0, "127.0.0.1"), "listening");
  const proxy = new PeerProxy();
  t.after(() => {
    proxy.close();
    echo.close();
  });
  for (const port of [cut, second])
    await proxy.listen(port, (echo.address() as net.AddressInfo).port);
  let answers = 0;
  const call = async (from: number, to: number): Promise<void> => {
    const request = `GET /raft HTTP/1.1\r\nX-Peerurls: http://127.0.0.1:${from}\r\n\r\n`;
    const socket = net.connect(to, "127.0.0.1");
    socket.write(request);
    assert.equal(String(await once(socket, "data")), request);
    answers += 1;
    socket.destroy();
  };
  proxy.setCut(cut, true);
  const held = Promise.all([call(cut, second), call(second, cut)]);
  await call(third, second);
  await call(third, second);
  assert.equal(answers, 2, "only the other members reach each other");
  proxy.setCut(cut, false);
  await held;
});
