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
// No test or suite may reach a cloud: not with the user's AWS settings, nor with the host's role.
for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
process.env.AWS_EC2_METADATA_DISABLED = "true";
process.env.AWS_CONFIG_FILE = process.env.AWS_SHARED_CREDENTIALS_FILE = require("node:os").devNull;
// Under this condition, an import of "skeindb" loads the sources, and needs no build.
execNode([process.execPath, "--disable-sigusr1", "--conditions=skein-source", ...args]);
