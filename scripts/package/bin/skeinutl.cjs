#!/usr/bin/env node
"use strict";
const { loadProgram, requireNode } = require("./launch.cjs");

requireNode("skeinutl", "24.12");
loadProgram("cli-utl-program.cjs").main();
