#!/usr/bin/env node
import { createRequire } from "node:module";

// Keeps compiled code for the next run: short commands then start in a third of the time.
const launch: unknown = createRequire(import.meta.url)("../../../scripts/launch.cjs");
(launch as { enableCompileCache(): void }).enableCompileCache();
(await import("../common/start.ts")).startProgram("skeinctl");
await (await import("./program.ts")).main();
