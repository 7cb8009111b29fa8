#!/usr/bin/env node
"use strict";
const { enableCompileCache, requireNode } = require("./launch.cjs");

requireNode("skeinctl", "20.16");
enableCompileCache();
require("./cli-ctl-program.cjs").main();
