// node scripts/run.cjs [--console] FILE [ARGUMENT...]
// Sets the clone up, and then runs FILE. `--console` also builds the web console.
"use strict";
const { execNode } = require("./launch.cjs");
const { setUp, updateConsole } = require("./setup.cjs");

const args = process.argv.slice(2);
setUp("skein");
if (args[0] === "--console") {
  args.shift();
  updateConsole();
}
// Under this condition, an import of "skeindb" loads the sources, and needs no build.
execNode([process.execPath, "--disable-sigusr1", "--conditions=skein-source", ...args]);
