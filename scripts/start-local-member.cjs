// Starts a member of `npm run cluster`, with the same settings of Node as any server.
"use strict";
require("./start.cjs").start("src/cli/cluster/member-main.ts");
