#!/usr/bin/env node
"use strict";
const { loadProgram, requireNode } = require("./launch.cjs");

requireNode("skeinutl");
loadProgram("cli-utl-program.cjs").main();
