import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { decodeTextFile } from "../../../base/node/text-file.ts";
import { defaultRouteHost } from "../../../platform/node/host.ts";
import type { Surroundings } from "./interpret.ts";

/** The variables, files and network of this process. */
export const SURROUNDINGS: Surroundings = {
  env: process.env,
  defaultRouteHost,
  readFile(file) {
    try {
      return decodeTextFile(readFileSync(file));
    } catch (error) {
      const code = (error as NodeJS.ErrnoException).code ?? "";
      const text = code === "ENOENT" ? "no such file or directory" : code;
      throw new Error(`open ${file}: ${text}`, { cause: error });
    }
  },
  hasMember: (dataDir) => existsSync(path.join(dataDir, "member")),
};
