// Starts a program: from the sources in a clone, and from `dist` in an installed package.
"use strict";
// Without a listener, this signal opens Node's debugger to every local user.
process.on("SIGUSR1", () => {});
const { existsSync } = require("node:fs");
const path = require("node:path");

const has = (file) => existsSync(path.join(__dirname, "..", file));

function startFromSources(program) {
  const { setUp, updateConsole } = require("../scripts/setup.cjs");
  setUp(program);
  if (program === "skeinutl") return import("../src/cli/utl/main.ts");
  updateConsole();
  if (program === "skeinctl") return import("../src/cli/ctl/main.ts");
  return require("../scripts/start.cjs").start("src/cli/server/main.ts");
}

module.exports = (program) => {
  if (has("scripts/setup.cjs")) return startFromSources(program);
  if (has(`dist/${program}.cjs`)) return require(`../dist/${program}.cjs`);
  process.stderr.write(
    `${program}: this installation was not built, because its script "prepare" did not run. ` +
      'In a clone of Skein, run "npm run package", and install the tarball that it writes.\n',
  );
  return process.exit(1);
};
