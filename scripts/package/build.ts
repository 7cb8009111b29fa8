/** `npm run build`: writes `dist`, which `npm pack` and an install from a Git URL then ship. */
import { cpSync, rmSync } from "node:fs";
import path from "node:path";
import { PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { stageServer } from "./packages.ts";

const dist = path.join(PACKAGE_ROOT, "dist");
const { folder } = await stageServer();
rmSync(dist, { recursive: true, force: true });
cpSync(path.join(folder, "dist"), dist, { recursive: true });
