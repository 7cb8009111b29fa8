/**
 * Compiles the sources and their libraries into `dist`. The result is CommonJS that a user can
 * bundle again, also into an ES module, which has neither `require` nor `__dirname`.
 */
import assert from "node:assert/strict";
import { cpSync, globSync, readFileSync, writeFileSync } from "node:fs";
import { builtinModules, createRequire } from "node:module";
import path from "node:path";
import { build, type BuildOptions, type OutputBundle, type OutputChunk } from "rolldown";
import { bundleFileOf, PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { withSlashes } from "../../src/platform/node/system.ts";
import { distManifest, exportedSources, type Manifest, nativeLibraries } from "./manifest.ts";
import { stemOf, writeManifest } from "./manifest.ts";
import { sharedClasses } from "./shared-classes.ts";

/** What the files in `bin` load. */
const PROGRAMS = ["src/cli/server/main.ts", "src/cli/ctl/program.ts", "src/cli/utl/program.ts"];
const BY_NAME = "./by-name.cjs";
const LOAD_BUILTIN = "process.getBuiltinModule($1)";
/**
 * Jest's jsdom environment hides globals of Node, and no `Buffer` is an instance of its
 * `Uint8Array`.
 * This check runs before an export loads its modules, because those use the globals as they load.
 */
const REFUSE_JSDOM = `if (typeof jest === "object" && typeof window === "object" &&
  (typeof TextDecoder !== "function" || !(Buffer.alloc(0) instanceof Uint8Array))) {
  throw new Error("Skein does not run in Jest's jsdom environment: " +
    "begin this test file with the comment /** @jest-environment node */");
}`;

/** The names that the sources pass to one of these functions. */
function namesPassedTo(callee: "startWorker" | "loadModule"): string[] {
  const call = new RegExp(`\\b${callee}\\(\\s*"([^"]+)"`, "g");
  return globSync("src/**/*.ts", { cwd: PACKAGE_ROOT, exclude: ["**/*.test.ts"] })
    .map((file) => readFileSync(path.join(PACKAGE_ROOT, file), "utf8"))
    .flatMap((text) => [...text.matchAll(call)].map(([, name]) => name!));
}

/** Of a library, this is the file that `require` loads in a clone. */
function fileOf(name: string): string {
  return name.startsWith("src/") ? name : createRequire(import.meta.url).resolve(name);
}

/**
 * V8 keeps the source of a module, with two bytes per character if a single one is outside Latin-1.
 */
function escapeWideCharacters(code: string): string {
  const escape = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return code.replaceAll(/(?<!\\)[\u0100-\uffff]/g, escape);
}

/** Replaces what a second bundler could not follow. */
function allowRebundling(code: string, natives: readonly string[]): string {
  const builtin = new RegExp(`\\brequire\\(("(?:node:[^"]+|${builtinModules.join("|")})")\\)`, "g");
  const native = new RegExp(`\\brequire(?=\\("(?:${natives.join("|")})"\\))`, "g");
  // A bundler fails on native code, so it must not see these libraries. Each has a fallback.
  return code
    .replaceAll(native, 'require("node:module").createRequire(__filename)')
    .replaceAll(builtin, LOAD_BUILTIN)
    .replaceAll(/\b__(?:file|dir)name\b/g, '(typeof $& === "string" ? $& : process.execPath)');
}

/** The code of the table behind `loadModule`. A bundler follows only a `require` of a literal. */
async function tableOfNames(natives: readonly string[], dist: string): Promise<string> {
  const files = new Map<string, string>();
  for (const name of namesPassedTo("loadModule")) {
    files.set(name, natives.includes(name) ? name : `./${bundleFileOf(name)}`);
  }
  for (const name of namesPassedTo("startWorker")) {
    const { output } = await build({
      cwd: PACKAGE_ROOT,
      input: name,
      external: [BY_NAME],
      platform: "node",
      write: false,
      output: { format: "cjs", strict: true, comments: false, codeSplitting: false },
    });
    const file = `./code-of-${bundleFileOf(name)}`;
    writeFileSync(path.join(dist, file), `module.exports = ${JSON.stringify(output[0].code)};\n`);
    files.set(name, file);
  }
  return [...files]
    .map(([name, file]) => `exports["${name}"] = () => require("${file}");\n`)
    .join("");
}

/** Writes the server's JavaScript. Returns the paths of all files that went into it. */
export async function writeBundle(manifest: Manifest, dist: string): Promise<string[]> {
  const natives = Object.keys(nativeLibraries(manifest));
  writeFileSync(
    path.join(dist, BY_NAME),
    allowRebundling(await tableOfNames(natives, dist), natives),
  );
  cpSync(path.join(import.meta.dirname, "bin"), dist, { recursive: true });
  cpSync(path.join(import.meta.dirname, "../launch.cjs"), path.join(dist, "launch.cjs"));
  writeManifest(dist, distManifest(manifest));
  await writeProbe(manifest, dist);
  const named = [...namesPassedTo("loadModule"), ...namesPassedTo("startWorker")];
  return writeEntries(manifest, [...PROGRAMS, ...named], dist);
}

/** Writes the JavaScript of the client's package, or of the Raft library's. */
export async function writeLibraryBundle(manifest: Manifest, dist: string): Promise<void> {
  for (const file of await writeEntries(manifest, [], dist)) {
    const isForServer = /node_modules|platform.node.assets/.test(path.relative(PACKAGE_ROOT, file));
    assert.ok(!isForServer, `${manifest.name} has no licence notices or assets, but needs ${file}`);
  }
}

/** The options that all builds into `dist` share. */
function buildOptions(manifest: Manifest, dist: string) {
  // Libraries with native code, and those that the user's program must share with us.
  const external = Object.keys({ ...nativeLibraries(manifest), ...manifest.peerDependencies });
  const natives = Object.keys(nativeLibraries(manifest));
  const generateBundle = (_options: unknown, bundle: OutputBundle): void => {
    for (const file of Object.values(bundle)) {
      if (file.type === "chunk")
        file.code = escapeWideCharacters(allowRebundling(file.code, natives));
    }
  };
  return {
    cwd: PACKAGE_ROOT,
    external: [...external, BY_NAME],
    makeAbsoluteExternalsRelative: false,
    platform: "node",
    // This has no `using`, so an old Node can parse the check that asks for a newer one.
    transform: { target: "es2025" },
    plugins: [{ name: "rewrite", generateBundle }],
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
    },
  } satisfies BuildOptions;
}

/** True for a dynamic import that no command line reaches if bin/skeinctl.cjs calls it a probe. */
function isBeyondProbes(source: string, importer = ""): boolean {
  if (withSlashes(importer).endsWith("ctl/command/root.ts"))
    return !/\/(del|endpoint|get|lock|put|watch)\.ts$/.test(source);
  return /\/(v2\/run|snapshot\/serve)\.ts$/.test(source);
}

/**
 * Builds skeinctl once more, with only the commands of probes and scripts. Its few files share
 * nothing with the server, so they contain only the code that these commands can reach.
 */
async function writeProbe(manifest: Manifest, dist: string): Promise<void> {
  const options = buildOptions(manifest, dist);
  const resolveDynamicImport = (source: string, importer?: string) =>
    isBeyondProbes(source, importer) ? { id: "./not-in-the-probe.cjs", external: true } : null;
  await build({
    ...options,
    input: { probe: "src/cli/ctl/program.ts" },
    plugins: [...options.plugins, { name: "only-probes", resolveDynamicImport }],
    // Our modules change no global state, so those whose exports are unused can be left out.
    treeshake: { moduleSideEffects: (id) => id.includes("node_modules") },
    output: { ...options.output, chunkFileNames: "probe-[name].cjs" },
  });
}

/** Bundles the exports and the `others`. Returns the paths of all files that went into them. */
async function writeEntries(manifest: Manifest, others: string[], dist: string): Promise<string[]> {
  const options = buildOptions(manifest, dist);
  const entries = [...exportedSources(manifest), ...others].filter(
    (name) => !options.external.includes(name),
  );
  const exported = exportedSources(manifest).map(stemOf);
  const intro = (chunk: { name: string; isEntry: boolean }): string =>
    chunk.isEntry && exported.includes(chunk.name) ? REFUSE_JSDOM : "";
  const { output } = await build({
    ...options,
    output: { ...options.output, intro },
    input: Object.fromEntries(entries.map((name) => [stemOf(name), fileOf(name)])),
    plugins: [await sharedClasses(), ...options.plugins],
  });
  for (const stem of exported) {
    // `import` and `require` share one copy of the code, so `instanceof` works across them.
    const { exports } = output.find((file) => file.fileName === `${stem}.cjs`) as OutputChunk;
    const text = `export { ${exports.join(", ")} } from "./${stem}.cjs";\n`;
    writeFileSync(path.join(dist, `${stem}.mjs`), text);
  }
  return output.flatMap((file) => (file.type === "chunk" ? file.moduleIds : []));
}
