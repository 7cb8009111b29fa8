#!/usr/bin/env node
// Starts the server from the sources of a clone.
"use strict";
const path = require("node:path");
const { cacheFolder, execServer } = require("./launch.cjs");

/** Replaces this process with the program in `file`, a path below the root. */
function start(file) {
  const modules = `--require=${path.join(__dirname, "own-modules.cjs")}`;
  // Unlike `enableCompileCache`, the variable also reaches worker threads.
  const cache = cacheFolder();
  if (cache) process.env.NODE_COMPILE_CACHE = cache;
  execServer((options) => [modules, ...options, path.join(__dirname, "..", file)]);
}

module.exports = { start };
if (require.main === module) start("src/cli/server/main.ts");
