// The entry point of the single executable. The name that it is run by selects the program.
const name = require("node:path").basename(process.argv0).replace(/^etcd/, "skein");
const { load } = globalThis.skeinLoader;
const { execServer, hasServerOptions } = load("launch.cjs");

if (name === "skeinctl" || name === "skeinutl") load(`${name}.cjs`);
else if (hasServerOptions()) load("cli-server-main.cjs");
else execServer((options) => [`--node-options=${options.join(" ")}`]);
