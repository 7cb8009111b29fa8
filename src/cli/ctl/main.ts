#!/usr/bin/env node
import { enableCompileCache } from "node:module";

// Keeps compiled code for the next run: short commands then start in a third of the time.
enableCompileCache();
const { main } = await import("./program.ts");
await main();
