// The entry point of the tools' executable. The name that it is run by selects the tool.
const name = require("node:path").basename(process.argv0);
const { load } = globalThis.skeinLoader;

load("launch.cjs");
load(/^(skein|etcd)utl/.test(name) ? "skeinutl.cjs" : "skeinctl.cjs");
