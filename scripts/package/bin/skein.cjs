#!/usr/bin/env node
"use strict";
const { execServer } = require("./launch.cjs");

execServer((options) => [...options, require.resolve("./server.cjs")]);
