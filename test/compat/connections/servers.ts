/** Members of etcd or Skein under the harder conditions: TLS, large messages and little memory. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import { freePort } from "../../integration/server-process.ts";
import { type RunningServer, type ServerProgram, startServer } from "../ctl/servers.ts";

/** Allows values of several MB. */
const LARGE_REQUESTS = "--max-request-bytes=4194304";
/** The smallest limit that the docs advise. etcd has no such flag. */
const LITTLE_MEMORY = "--memory-limit=256MiB";

/** A member with a plaintext and a TLS client port. Disposing of it ends it. */
export interface HardServer extends RunningServer, AsyncDisposable {
  readonly plainUrl: string;
  readonly tlsUrl: string;
  /** The authority of the member's certificate. */
  readonly caFile: string;
  /** The flags that give a server this certificate. */
  readonly certificateFlags: readonly string[];
}

/** Starts a member. Later `flags` override the usual ones. */
export async function startHardServer(
  program: ServerProgram,
  flags: readonly string[] = [],
): Promise<HardServer> {
  await using stack = new AsyncDisposableStack();
  const dir = mkdtempSync(path.join(tmpdir(), "compat-tls-"));
  stack.defer(() => rmSync(dir, { recursive: true, force: true }));
  const ca = await TestAuthority.create(dir);
  const { certFile, keyFile } = await ca.issue("member");
  const certificateFlags = [`--cert-file=${certFile}`, `--key-file=${keyFile}`];
  const tlsUrl = `https://127.0.0.1:${await freePort()}`;
  const server = await startServer(program, [
    `--listen-client-urls=http://$ENDPOINT,${tlsUrl}`,
    ...certificateFlags,
    "--unsafe-no-fsync",
    LARGE_REQUESTS,
    ...(program.label === "skein" ? [LITTLE_MEMORY] : []),
    ...flags,
  ]);
  stack.defer(() => server.kill());
  const owned = stack.move();
  return {
    ...server,
    plainUrl: `http://${server.endpoint}`,
    tlsUrl,
    caFile: ca.own.certFile,
    certificateFlags,
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
