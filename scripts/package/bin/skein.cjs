#!/usr/bin/env node
"use strict";
const { execServer } = require("./launch.cjs");

execServer((options) => [...options, require.resolve("./cli-server-main.cjs")]);
