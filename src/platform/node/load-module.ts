import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

/** Loads a module synchronously, for a feature whose first request cannot wait for `import()`. */
export function loadModule(url: URL): unknown {
  return createRequire(url)(fileURLToPath(url));
}
