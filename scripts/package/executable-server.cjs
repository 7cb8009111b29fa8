// The entry point of the server's executable. executable.ts explains why it runs no tool.
const name = require("node:path").basename(process.argv0);
const { load } = globalThis.skeinLoader;
const { execServer, hasServerOptions } = load("launch.cjs");

if (/^(skein|etcd)[cu]tl$/.test(name)) {
  process.stderr.write(
    `${name}: this file is the server. Copy or link the file skeinctl instead.\n`,
  );
  process.exit(1);
}
if (hasServerOptions()) load("cli-server-main.cjs");
else execServer((options) => [`--node-options=${options.join(" ")}`]);
