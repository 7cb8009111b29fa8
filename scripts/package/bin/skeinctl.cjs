#!/usr/bin/env node
"use strict";
const { loadProgram, requireNode } = require("./launch.cjs");

/** The commands of the small build, as in `isBeyondProbes` of bundle.ts. */
const COMMANDS = ["del", "endpoint", "get", "lock", "put", "watch"];
/** The flags whose value may follow as an argument of its own, before the command of a probe. */
const VALUE_FLAG = /^(-w|--(endpoints|cacert|cert|key|user|password|(dial|command)-timeout))$/;
/** The flags that are complete in one argument. */
const WHOLE_FLAG = /^--([a-z-]+=|insecure-skip-tls-verify$)/;

/** True if the small build for probes certainly has all that this command line needs. */
function isProbe(args) {
  if (process.env.ETCDCTL_API === "2") return false;
  if (args.some((arg) => arg.startsWith("--snapshot"))) return false;
  let at = 0;
  while (args[at]?.startsWith("-")) {
    if (WHOLE_FLAG.test(args[at])) at += 1;
    else if (VALUE_FLAG.test(args[at])) at += 2;
    else return false;
  }
  return COMMANDS.includes(args[at]);
}

requireNode("skeinctl");
loadProgram(isProbe(process.argv.slice(2)) ? "probe.cjs" : "cli-ctl-program.cjs").main();
