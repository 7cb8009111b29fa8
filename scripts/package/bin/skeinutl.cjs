#!/usr/bin/env node
"use strict";
const { enableCompileCache, requireNode } = require("./launch.cjs");

requireNode("skeinutl", "24.12");
enableCompileCache();
require("./cli-utl-program.cjs").main();
