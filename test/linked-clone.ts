import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import path from "node:path";
import { cleanEnv, ROOT } from "./integration/program.ts";

/** An environment with this Node, and the programs that are installed in `dir`, on the PATH. */
export function envOfProject(dir: string): NodeJS.ProcessEnv {
  const bin = path.join(dir, "node_modules/.bin");
  return cleanEnv({
    PATH: [bin, path.dirname(process.execPath), process.env["PATH"]].join(":"),
    // A linked clone then needs no build. The tarballs of `npm run package` lack this condition.
    NODE_OPTIONS: "--conditions=skein-source",
    NODE_COMPILE_CACHE: path.join(ROOT, "node_modules/.cache/skein"),
  });
}

/** Makes this clone look like a package that is installed in `dir`. Returns `envOfProject`. */
export function linkClone(dir: string): NodeJS.ProcessEnv {
  const manifest = readFileSync(path.join(ROOT, "package.json"), "utf8");
  const { bin } = JSON.parse(manifest) as { bin: Record<string, string> };
  mkdirSync(path.join(dir, "node_modules/.bin"), { recursive: true });
  symlinkSync(ROOT, path.join(dir, "node_modules/skeindb"));
  for (const [name, file] of Object.entries(bin)) {
    symlinkSync(path.join(ROOT, file), path.join(dir, "node_modules/.bin", name));
  }
  return envOfProject(dir);
}
