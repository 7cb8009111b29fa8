// Presents hostile chains to a client and to a member that run on another Node. An ordinary chain
// comes last, and must still be trusted.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import path from "node:path";
import tls from "node:tls";
import { privateKeyPem } from "../../src/x509/openssl.ts";
import { keyOf, pem } from "../../src/x509/testing/certificates.ts";
import { echoServer, LOOPBACK, presenting } from "../../src/x509/testing/costly.ts";
import { cleanEnv, Program, ROOT } from "../integration/program.ts";
import { freePorts } from "../integration/server-process.ts";
import { output } from "../package/programs.ts";

/** One attack. `dir` is empty. */
export interface Trial {
  readonly node: string;
  readonly dir: string;
  readonly presented: readonly tls.SecureContextOptions[];
}

/** The options that present the chains. OpenSSL cannot load all, nor would it parse those. */
export function presentable(chains: readonly (readonly Buffer[])[]): tls.SecureContextOptions[] {
  return chains.flatMap((chain, at) => {
    const options = { ...presenting(chain), maxVersion: at % 3 ? "TLSv1.3" : "TLSv1.2" } as const;
    try {
      tls.createSecureContext(options);
      return [options];
    } catch {
      return [];
    }
  });
}

/** Starts `skein` in `dir` as a member that has free ports, and TLS for its clients. */
export async function startMember(node: string, dir: string, flags: readonly string[] = []) {
  writeFileSync(path.join(dir, "cert"), pem(LOOPBACK));
  writeFileSync(path.join(dir, "key"), privateKeyPem(keyOf("leaf")));
  const [port, peerPort] = await freePorts(2);
  const command = [
    node,
    path.join(ROOT, "scripts/start.cjs"),
    `--listen-client-urls=https://127.0.0.1:${port}`,
    `--advertise-client-urls=https://127.0.0.1:${port}`,
    `--listen-peer-urls=http://127.0.0.1:${peerPort}`,
    "--cert-file=cert",
    "--key-file=key",
    "--trusted-ca-file=cert",
  ];
  return { port: port!, program: new Program([...command, ...flags], cleanEnv(), dir) };
}

/** @throws Error if the member ends, or answers a hostile client. */
export async function attackMember({ node, dir, presented }: Trial): Promise<void> {
  const { port, program } = await startMember(node, dir);
  const request = async (options: tls.SecureContextOptions): Promise<string> => {
    const socket = tls.connect(port, "127.0.0.1", { ...options, rejectUnauthorized: false });
    socket.write("GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n");
    return String(await socket.toArray().catch(String));
  };
  try {
    await program.saw(/ready to serve client/u);
    for (const options of presented) assert.doesNotMatch(await request(options), /HTTP/u);
    assert.match(await request(presenting([LOOPBACK])), /200 OK/u, program.stderr.slice(-2000));
  } finally {
    program.kill("SIGKILL");
    await program.exited;
  }
}

/** @throws Error if the client ends early, or trusts a hostile server. */
export async function attackClient({ node, dir, presented }: Trial): Promise<void> {
  const file = path.join(import.meta.dirname, "redial.ts");
  writeFileSync(path.join(dir, "cert"), pem(LOOPBACK));
  const left = [...presented, presenting([LOOPBACK])];
  await using server = await echoServer({});
  server.prependListener("connection", () => server.setSecureContext(left.shift()!));
  const printed = await output(dir, [node, file, `${server.port}`, `${left.length}`, "cert"]);
  assert.equal(printed.split("\n").indexOf("trusted"), presented.length);
  assert.match(printed, /failed to parse server certificate/u, "the filter runs on this Node");
}
