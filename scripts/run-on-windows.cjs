// node run-on-windows.cjs sh scripts/run.sh [--console | --exclusive] FILE [ARGUMENT...]
// Does on Windows what run.sh does elsewhere, and is started by exec.cmd. It must run on an old Node.
"use strict";
const fs = require("node:fs");
const path = require("node:path");
const { runInPlace } = require("./launch.cjs");
const { clonesNode, setUp } = require("./setup.cjs");

const words = process.argv.slice(4);
const option = words[0].startsWith("--") ? words.shift() : "";

void setUp(option).then(() => {
  // exec.cmd says why npm must find it on the PATH.
  const copy = path.join(__dirname, "../node_modules/.bin/exec.cmd");
  if (!fs.existsSync(copy)) fs.copyFileSync(path.join(__dirname, "../exec.cmd"), copy);
  const node = clonesNode();
  // npm's own entry for this Node is a batch file, which `spawn` does not find.
  process.env.PATH = `${path.dirname(node)}${path.delimiter}${process.env.PATH}`;
  runInPlace(node, words, process.env);
});
