import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { test } from "node:test";
import { runMember } from "../../src/embed/run-member.ts";
import { httpUrl, type MemberConfig, memberConfig } from "../../src/replica/config.ts";
import { ROOT, withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

/** How long a starting member waits for an answer of each of the others, in ms. */
const QUESTION_MS = 10_000;

/**
 * Runs `use` with the configuration of one of three members. The others accept connections but send
 * nothing except `answer`.
 */
async function withLonely(
  state: MemberConfig["initialClusterState"],
  use: (config: MemberConfig) => Promise<void>,
  answer?: (request: string) => string,
): Promise<void> {
  const silent = net.createServer((socket) => {
    socket.on("error", () => {});
    if (answer) socket.once("data", (request) => socket.end(answer(request.toString())));
  });
  silent.listen(0, "127.0.0.1");
  await once(silent, "listening");
  const { port: other } = silent.address() as net.AddressInfo;
  const [own] = await freePorts(1);
  const peerUrl = httpUrl("127.0.0.1", own!);
  try {
    await withTempDir((dataDir) => {
      const config = memberConfig({
        dataDir,
        name: "a",
        initialClusterState: state,
        initialCluster: [
          { name: "a", peerUrls: [peerUrl.text] },
          { name: "b", peerUrls: [`http://127.0.0.1:${other}`] },
          { name: "c", peerUrls: [`http://127.0.0.2:${other}`] },
        ],
        initialAdvertisePeerUrls: [peerUrl],
        listenPeerUrls: [peerUrl],
        listenClientUrls: [httpUrl("127.0.0.1", 0)],
      });
      return use(config);
    });
  } finally {
    silent.close();
  }
}

test("a start that waits for a majority can be given up, and made again", async () => {
  await withLonely("new", async (config) => {
    for (let time = 0; time < 2; time += 1) {
      const controller = new AbortController();
      const starting = runMember(config, { signal: controller.signal });
      // Wait for its log; soon after that it asks the others for their votes.
      while (!existsSync(path.join(config.walDir, "0000000000000000-0000000000000000.wal"))) {
        await new Promise((resolve) => setImmediate(resolve));
      }
      setTimeout(() => controller.abort(), 200 * time);
      await assert.rejects(starting, { name: "AbortError" });
    }
  });
});

test("a start that is already aborted does not begin", async () => {
  await withLonely("new", async (config) => {
    const signal = AbortSignal.abort(new Error("no"));
    await assert.rejects(runMember(config, { signal }), /^Error: no$/u);
    assert.equal(existsSync(path.join(config.dataDir, "member")), false);
  });
});

test("a start says what ended it in its midst", async () => {
  const removed = (request: string): string => {
    const cluster = /X-Etcd-Cluster-ID: \w+\r\n/u.exec(request)?.[0] ?? "";
    return `HTTP/1.1 410 Gone\r\n${cluster}Content-Length: 15\r\n\r\nremoved member\n`;
  };
  const use = (config: MemberConfig): Promise<void> =>
    assert.rejects(runMember(config), /has been permanently removed from the cluster/u);
  await withLonely("new", use, removed);
});

for (const state of ["new", "existing"] as const) {
  test(`nothing of a start that is given up keeps a process alive: ${state}`, async () => {
    await withLonely(state, async (config) => {
      const script = `
        const { runMember } = await import(${JSON.stringify(`${ROOT}/src/embed/run-member.ts`)});
        const signal = AbortSignal.timeout(500);
        const error = await runMember(${JSON.stringify(config)}, { signal }).catch((e) => e);
        const givenUpMs = performance.now();
        process.on("exit", () => console.log(error.name, performance.now() - givenUpMs));`;
      const child = spawn(process.execPath, ["--input-type=module", "--eval", script], {
        stdio: ["ignore", "pipe", "inherit"],
      });
      let output = "";
      child.stdout.on("data", (text: Buffer) => (output += text.toString()));
      const [code] = (await once(child, "close")) as [number];
      const [name, leftMs] = output.split(" ");
      assert.equal(code, 0);
      assert.equal(name, "TimeoutError");
      assert.ok(Number(leftMs) < QUESTION_MS / 2, `it took ${leftMs} ms more`);
    });
  });
}
