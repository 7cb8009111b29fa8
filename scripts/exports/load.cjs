// The exports of a clone lead through this folder. An old Node refuses an import of a TypeScript
// file before any code runs, so only a file that loads it later can say what to run instead.
// The built packages do not have these files.
"use strict";
const path = require("node:path");
const { engines } = require("../../package.json");

const ROOT = path.join(__dirname, "..", "..");

/** Returns the exports of `source`, a path below the root. Ends the process if Node is too old. */
function load(source) {
  const oldest = engines.node.slice(">=".length);
  // Bun and Deno name a version of Node that says little about them.
  const { node, bun, deno } = process.versions;
  if (bun || deno || node.localeCompare(oldest, "en", { numeric: true }) >= 0)
    return require(path.join(ROOT, source));
  const ownNode = path.relative(".", path.join(ROOT, "node_modules/.bin/node"));
  const script = path.relative(".", process.argv[1] ?? "FILE");
  process.stderr.write(
    `skein: the sources of a clone need Node ${oldest} or newer, and this is ${node}.\n` +
      `Use the Node that "npm start" installs in the clone: ${ownNode} ${script}\n`,
  );
  return process.exit(1);
}

module.exports = { load };
