// V8 can abort in a native function that gets a new array of up to 64 bytes
// (docs/design/process.md#garbage-collection). Only the server's launcher prevents that, so
// embedded members and the tools must avoid such calls.

import type { Finding, Project } from "./project.ts";
import { isTest, walk } from "./project.ts";

/** The native functions, as a file names them. */
const NATIVE = /^(?:Buffer\.compare|Buffer\.prototype|crc32)$/u;

/** The beginnings of the paths of the files that may use these functions. */
const SAFE_PREFIXES: readonly string[] = [
  // The server's launcher starts these programs.
  "src/programs/metad/",
  "src/programs/zookeeper/",
  // `skeinutl recover` switches fast calls off.
  "src/offline/recover/",
  // These check the length first.
  "src/base/byte-writer.ts",
  "src/state/kv/range/value-order.ts",
  // These pass only views, and arrays that a system call has used. Neither is on V8's heap.
  "src/offline/source/unpack.ts",
  "src/storage/bolt/checksums/value-checksum.ts",
  "src/storage/encryption/header.ts",
  // Its method returns a string, so V8 does not make a fast call.
  "src/wire/h2/hpack/latin1.ts",
];
const REMEDY = "V8 can abort in it; use compareBytes, copyBytes or crc32c";

/** Refuses the native functions in which V8 is known to abort, unless a file is listed as safe. */
export function checkFastCalls(project: Project): readonly Finding[] {
  const findings: Finding[] = [];
  for (const source of project.sources) {
    const { path, text } = source;
    if (!path.startsWith("src/") || isTest(path)) continue;
    if (SAFE_PREFIXES.some((prefix) => path.startsWith(prefix))) continue;
    walk(source.program, (node) => {
      if (node.type !== "MemberExpression" && node.type !== "ImportSpecifier") return;
      const { start, end } = node.type === "ImportSpecifier" ? node.imported : node;
      const name = text.slice(start, end);
      if (!NATIVE.test(name)) return;
      const message = `${name}: ${REMEDY}`;
      findings.push({ path, line: source.lineOf(start), rule: "fast-calls", message });
    });
  }
  return findings;
}
