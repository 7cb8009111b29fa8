// The entry point of the single executable. The name that it is run by selects the program.
const name = require("node:path").basename(process.argv0).replace(/^etcd/, "skein");
const { execServer, NO_DEBUGGER } = load("dist/launch.cjs");

if (name === "skeinctl" || name === "skeinutl") load(`dist/${name}.cjs`);
else if (process.execArgv.includes(NO_DEBUGGER)) load("dist/cli-server-main.cjs");
else execServer((options) => [`--node-options=${options.join(" ")}`]);
