// A server can make OpenSSL work for seconds, unless the connection was opened by `dialTls`.

import type { Finding, Project } from "./project.ts";
import { isTest, walk } from "./project.ts";

/** The modules that can dial with TLS, and the files that may name them. */
const HOMES: ReadonlyMap<string, readonly string[]> = new Map([
  [
    "tls",
    [
      "src/x509/openssl.ts",
      "src/platform/node/tls/credentials.ts",
      "src/platform/node/tls/files.ts",
      "src/platform/node/tls/handshake.ts",
    ],
  ],
  // They replace the function with which a request connects.
  ["https", ["src/programs/common/http-client.ts", "src/programs/common/proxy-agent.ts"]],
  // Traces are exported without TLS, as by etcd.
  ["http2", ["src/platform/node/diagnostics/tracer.ts"]],
]);
const DIALER = "src/x509/handshake/dial.ts";
/** Node's globals that open their own connections. */
const DIALING_NAMES = new Set(["fetch", "WebSocket"]);
const REMEDY = "dial with sendHttp or connectVerified, which bound the handshake";

/** Refuses every way to open a TLS connection in `src`, except `dialTls`. */
export function checkDialing(project: Project): readonly Finding[] {
  const findings: Finding[] = [];
  for (const source of project.sources) {
    const { path, text } = source;
    if (!path.startsWith("src/") || isTest(path) || path === DIALER) continue;
    const hasTls = HOMES.get("tls")!.includes(path) || text.includes("nodeTls");
    walk(source.program, (node, parent) => {
      const report = (name: string): void => {
        const line = source.lineOf(node.start);
        findings.push({ path, line, rule: "dialing", message: `${name}: ${REMEDY}` });
      };
      if (node.type === "Literal" && String(node.value).startsWith("node:")) {
        const homes = HOMES.get(String(node.value).slice("node:".length));
        const isType = parent?.type === "ImportDeclaration" && parent.importKind === "type";
        if (homes?.includes(path) === false && !isType) report(String(node.value));
      } else if (node.type === "CallExpression" || node.type === "NewExpression") {
        const name = text.slice(node.callee.start, node.callee.end).replace(/^globalThis\./u, "");
        if (DIALING_NAMES.has(name) || (hasTls && /(?:^|\.)connect$/u.test(name))) report(name);
      }
    });
  }
  return findings;
}
