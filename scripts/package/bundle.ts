/** Compiles the sources and their libraries into `dist`. */
import { cpSync, globSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import path from "node:path";
import { build, type OutputBundle } from "rolldown";
import { bundleFileOf, PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { exportedSources, type Manifest, stemOf } from "./manifest.ts";

/** What the files in `bin` load. */
const PROGRAMS = ["src/cli/server/main.ts", "src/cli/ctl/program.ts", "src/cli/utl/program.ts"];
const LOAD_BY_NAME = /\b(?:startWorker|loadModule)\(\s*"([^"]+)"/g;

/** The names that the sources pass to `startWorker` and `loadModule`. */
function loadedByName(): string[] {
  return globSync("src/**/*.ts", { cwd: PACKAGE_ROOT, exclude: ["**/*.test.ts"] })
    .map((file) => readFileSync(path.join(PACKAGE_ROOT, file), "utf8"))
    .flatMap((text) => [...text.matchAll(LOAD_BY_NAME)].map(([, name]) => name!));
}

/** Of a library, this is the file that `require` loads in a clone. */
function fileOf(name: string): string {
  return name.startsWith("src/") ? name : createRequire(import.meta.url).resolve(name);
}

/**
 * V8 keeps the source of a module, with two bytes per character if a single one is outside Latin-1.
 */
function escapeWideCharacters(_options: unknown, bundle: OutputBundle): void {
  const escape = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  for (const file of Object.values(bundle)) {
    if (file.type === "chunk") file.code = file.code.replaceAll(/(?<!\\)[\u0100-\uffff]/g, escape);
  }
}

/** Writes the JavaScript and its source maps. Returns the paths of all files that went into it. */
export async function writeBundle(manifest: Manifest, dist: string): Promise<string[]> {
  // Libraries with native code, and those that the user's program must share with us.
  const external = Object.keys({ ...manifest.optionalDependencies, ...manifest.peerDependencies });
  const entries = [...exportedSources(manifest), ...PROGRAMS];
  for (const name of loadedByName()) {
    if (!external.includes(name)) entries.push(name);
    else {
      writeFileSync(path.join(dist, bundleFileOf(name)), `module.exports = require("${name}");\n`);
    }
  }
  const { output } = await build({
    cwd: PACKAGE_ROOT,
    input: Object.fromEntries(entries.map((name) => [stemOf(name), fileOf(name)])),
    external,
    platform: "node",
    transform: { target: "node20" },
    plugins: [{ name: "one-byte-source", generateBundle: escapeWideCharacters }],
    // A warning, such as an import that cannot be resolved, would be a failure at run time.
    onLog: (level, log, handle) => handle(level === "warn" ? "error" : level, log),
    checks: { pluginTimings: false, ineffectiveDynamicImport: false },
    output: {
      dir: dist,
      format: "cjs",
      strict: true,
      entryFileNames: "[name].cjs",
      chunkFileNames: "chunk-[name].cjs",
      dynamicImportInCjs: false,
      keepNames: true,
      comments: false,
      sourcemap: true,
    },
  });
  for (const stem of exportedSources(manifest).map(stemOf)) {
    // `import` and `require` share one copy of the code, so `instanceof` works across them.
    writeFileSync(path.join(dist, `${stem}.mjs`), `export * from "./${stem}.cjs";\n`);
  }
  cpSync(path.join(import.meta.dirname, "bin"), dist, { recursive: true });
  cpSync(path.join(import.meta.dirname, "../launch.cjs"), path.join(dist, "launch.cjs"));
  return output.flatMap((file) => (file.type === "chunk" ? file.moduleIds : []));
}
