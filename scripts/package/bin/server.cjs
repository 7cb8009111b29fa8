// What skein.cjs runs after it has given Node the server's options.
"use strict";
require("./launch.cjs").loadProgram("cli-server-main.cjs");
