// What a program's worker thread runs. Its argument is a file of `dist`.
"use strict";
require("./launch.cjs").loadProgram(process.argv[2]);
