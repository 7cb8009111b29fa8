import assert from "node:assert/strict";
import { test } from "node:test";
import { PROBE_REPLIES } from "../testing/replies.ts";
import { readReply } from "./http-reply.ts";

async function* chunks(text: string, size: number, forEver = ""): AsyncGenerator<Buffer> {
  const bytes = Buffer.from(text);
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
  if (forEver !== "") for (;;) yield Buffer.from(forEver);
}

test("a reply passes exactly if Consul accepts it, however it is split", async () => {
  for (const [text, expected] of PROBE_REPLIES) {
    for (const size of [Math.ceil(text.length / 200), 1e6]) {
      const reply = await readReply(chunks(text, size), "GET").catch(() => null);
      assert.equal(reply && reply.status >= 200 ? reply.body : null, expected, text.slice(0, 80));
    }
  }
});

test("an endless reply ends the probe", async () => {
  const read = (head: string, rest: string, method = "GET") =>
    readReply(chunks(head, 99, rest.repeat(5000)), method);
  await assert.rejects(read("", "x"), /too large/);
  await assert.rejects(read("", "HTTP/1.1 100\n\n"), /too many/);
  assert.equal((await read("HTTP/1.1 200\n\n", "x")).body.length, 4096);
  assert.deepEqual(await read("HTTP/1.1 302 Go\nLOCATION: /a\n\n", "x", "HEAD"), {
    status: 302,
    statusText: "302 Go",
    location: "/a",
    body: "",
  });
});
