import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import tls from "node:tls";
import { needs } from "../../../base/testing/needs.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import type { Logger } from "../../logger.ts";
import { TestAuthority, type TestCertificate } from "../testing/authority.ts";
import { type NetworkTest, testOfBothNetworks } from "../testing/implementations.ts";
import { TlsRig } from "../testing/tls-rig.ts";
import { FileReloader, RELOAD_WAIT_MS, TlsFileReads } from "./file-reloader.ts";
import type { FileName, TlsFile } from "./files.ts";

const both = testOfBothNetworks();
const dir = fs.mkdtempSync(path.join(tmpdir(), "skein-tls-"));
after(() => fs.rmSync(dir, { recursive: true }));
const ca = await TestAuthority.create(dir);

/**
 * Replaces a file with a named pipe, whose reads hang. The returned function puts `content` in its
 * place, and ends the hung read.
 */
function hang(t: NetworkTest, file: string): (content: string) => void {
  fs.rmSync(file, { force: true });
  execFileSync("mkfifo", [file]);
  let pipe: number | null = fs.openSync(file, "r+");
  const release = (content: string): void => {
    if (pipe === null) return;
    fs.rmSync(file);
    fs.writeFileSync(file, content);
    fs.writeSync(pipe, content);
    fs.closeSync(pipe);
    pipe = null;
  };
  t.after(() => release(""));
  return release;
}

/** The common name of the server, or null if it rejects the client. */
function serverName({ port }: TlsRig, { cert, key }: TestCertificate): Promise<unknown> {
  const socket = tls.connect({ host: "127.0.0.1", port, ca: ca.own.cert, cert, key });
  return new Promise((resolve) => {
    socket.on("error", () => {}).on("close", () => resolve(null));
    socket.on("data", () => resolve(socket.getPeerCertificate().subject.CN)).write("ping");
  });
}

both(
  "a hung certificate file stops neither handshakes nor a revocation",
  needs("POSIX special files"),
  async (t) => {
    const server = await ca.issue("old");
    const client = await ca.issue("client");
    const crlFile = `${server.certFile}.crl`;
    fs.writeFileSync(crlFile, await ca.revoke());
    const rig = await TlsRig.open(t, { ...server, trustedCaFile: ca.own.certFile, crlFile });
    const release = hang(t, server.certFile);
    const first = serverName(rig, client);
    await once(rig.events, "connection");
    // The handshake waits for the file, and the event loop goes on.
    while (!rig.warnings.some((line) => line.includes(server.certFile))) {
      await rig.finishReads(1);
      rig.clock.runFor(RELOAD_WAIT_MS);
    }
    assert.match(rig.warnings.join(), /^reading TLS files hangs; keeping the previous ones/);
    assert.equal(await first, "old");
    await rig.finishReads(1);
    fs.writeFileSync(crlFile, await ca.revoke(client));
    assert.equal(await serverName(rig, client), null);

    const renewed = await ca.issue("new");
    fs.writeFileSync(server.keyFile, renewed.key);
    release(renewed.cert);
    await rig.finishReads();
    assert.equal(await serverName(rig, renewed), "new");
  },
);

test(
  "hung files leave a thread of Node's pool to other work",
  needs("POSIX special files"),
  async (t) => {
    const reads = new TlsFileReads();
    const files = Array.from({ length: 8 }, (_, at) => path.join(dir, `hung-${at}`));
    const releases = files.map((file) => hang(t, file));
    const results = files.map((file) => reads.read({ flag: "--cert-file", path: file }));
    for (let i = 0; i < 10; i++) await fs.promises.readFile(ca.own.certFile);
    for (const release of releases) release("content");
    for (const result of results)
      assert.equal(String(((await result) as TlsFile).bytes), "content");
  },
);

test("a caller never gets a read that began before its call, and callers share reads", async () => {
  const clock = new VirtualClock();
  const logger: Logger = { enabled: () => false, log: () => {}, with: () => logger };
  const running: (() => void)[] = [];
  const read = (name: FileName): Promise<TlsFile> =>
    new Promise((resolve) => void running.push(() => resolve({ ...name, bytes: Buffer.of() })));
  const files = [{ flag: "--cert-file", path: "file" }];
  const ignore = (): void => {};
  const reloader = new FileReloader({
    clock,
    logger,
    reads: { read },
    files,
    onRead: ignore,
    onHung: ignore,
  });
  const served: string[] = [];
  const finishRead = async (): Promise<void> => {
    running.shift()!();
    await new Promise(setImmediate);
    clock.runFor(0);
  };
  for (const name of ["a", "b", "c"]) reloader.reload(() => void served.push(name));
  await finishRead();
  assert.deepEqual(served, ["a"]);
  await finishRead();
  assert.deepEqual(served, ["a", "b", "c"]);
  assert.equal(running.length, 0);
});
