/**
 * Finds Skein's own files. Skein runs in three forms: from the sources of a clone, from the bundle
 * in the npm package, and from the bundle inside the single executable. In all three, a file's name
 * is its path from the repository's root, with forward slashes.
 * A user's bundler may copy the package's code once more, and then leaves all files behind.
 *
 * Pass a string literal to `startWorker` and `loadModule`: the build looks for those calls, and
 * gives each name a file in the bundle. Assets must be listed under `files` in package.json.
 */
import { existsSync, readFileSync, realpathSync } from "node:fs";
import path from "node:path";
import type { Worker, WorkerOptions } from "node:worker_threads";

const IS_BUNDLE = !import.meta.filename.endsWith(".ts");
const MANIFEST = IS_BUNDLE ? "dist/package.json" : "package.json";

/** The root of the clone or installed package. In the executable, no such folder exists. */
export const PACKAGE_ROOT = path.join(import.meta.dirname, IS_BUNDLE ? ".." : "../../..");

/** Errors which mean that a name is not that of a file. */
const NOT_A_FILE: ReadonlySet<unknown> = new Set([
  "ENOENT",
  "ENOTDIR",
  "EISDIR",
  "ENAMETOOLONG",
  "ERR_SINGLE_EXECUTABLE_APPLICATION_ASSET_NOT_FOUND",
]);

/** scripts/package/bin/loader.cjs, which loads the packaged programs, but no library. */
function loader() {
  return (globalThis as { skeinLoader?: { save(occasion: string): void } }).skeinLoader;
}

/**
 * Keeps the code that this thread has compiled so far for the next start. Call it where a normal
 * exit may never come. The first run that reaches an `occasion` pays for it, with up to 100 ms.
 */
export function saveCompiledCode(occasion: "success" | "failure" | "running" | "options"): void {
  if (IS_BUNDLE) loader()?.save(occasion);
  else process.getBuiltinModule("node:module").flushCompileCache();
}

/** Changes an option of V8, which then neither accepts nor makes code that a start could use. */
export function setV8Option(option: string): void {
  saveCompiledCode("options");
  process.getBuiltinModule("node:v8").setFlagsFromString(option);
}

function executable() {
  const sea = IS_BUNDLE ? process.getBuiltinModule("node:sea") : undefined;
  return sea?.isSea() === true ? sea : undefined;
}

/**
 * Reads a packaged file, such as `console/dist/index.html`. Returns undefined if there is none. The
 * name may end in text from a request: with an empty, `.` or `..` segment, it matches no file.
 */
export function readAsset(name: string): Buffer | undefined {
  if (name.split("/").some((segment) => /^\.{0,2}$|[\\:\0]/.test(segment))) return undefined;
  try {
    const sea = executable();
    return sea ? Buffer.from(sea.getAsset(name)) : readFileSync(path.join(PACKAGE_ROOT, name));
  } catch (error) {
    if (NOT_A_FILE.has((error as NodeJS.ErrnoException).code)) return undefined;
    throw error;
  }
}

/** Skein's version. A package or executable also knows the commit that it was built from. */
export function ownManifest(): { readonly version: string; readonly gitHead?: string } {
  return JSON.parse(String(readAsset(MANIFEST))) as {
    version: string;
  };
}

/** Skein's version, or "" inside a user's bundle, which has no manifest. */
export function ownVersion(): string {
  return readAsset(MANIFEST) === undefined ? "" : ownManifest().version;
}

/** The file in `dist` of a source file or library: `src/a/b.ts` is in `a-b.cjs`. */
export function bundleFileOf(name: string): string {
  return `${name.replace(/^src\/|^@|\.ts$/g, "").replaceAll("/", "-")}.cjs`;
}

/**
 * Node starts no thread while the working directory is removed. The process then moves to a
 * directory in which a relative path finds nothing either, and can create nothing.
 */
function leaveRemovedDirectory(): void {
  try {
    realpathSync.native(".");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") return;
    process.chdir(existsSync("/proc/self/fdinfo") ? "/proc/self/fdinfo" : "/");
  }
}

/** Starts a thread that runs the source file `name`. It inherits no Node options. */
export function startWorker(name: string, options: WorkerOptions = {}): Worker {
  const threads = process.getBuiltinModule("node:worker_threads");
  if (threads.isMainThread) leaveRemovedDirectory();
  const file = IS_BUNDLE ? `dist/${bundleFileOf(name)}` : name;
  // Our threads print nothing. To forward their output, Node would make ours non-blocking.
  const all = { execArgv: [], stdout: true, stderr: true, ...options };
  if (executable() === undefined) {
    if (IS_BUNDLE && loader() !== undefined) {
      const argv = [bundleFileOf(name)];
      return new threads.Worker(path.join(PACKAGE_ROOT, "dist/thread.cjs"), { ...all, argv });
    }
    const own = path.join(PACKAGE_ROOT, file);
    if (!IS_BUNDLE || existsSync(own)) return new threads.Worker(own, all);
    return new threads.Worker(loadModule(name) as string, { ...all, eval: true });
  }
  const source = String(readAsset("dist/loader.cjs"));
  const script = `${source}\nskeinLoader.load(${JSON.stringify(bundleFileOf(name))});`;
  return new threads.Worker(script, { ...all, eval: true });
}

/**
 * Loads a source file or a library synchronously, for a feature that cannot wait for `import()`.
 * Prefer `import()`, which needs no help in any form. In a bundle, a worker's name gives its code.
 */
export function loadModule(name: string): unknown {
  if (IS_BUNDLE) return (require("./by-name.cjs") as Record<string, () => unknown>)[name]!();
  const id = name.startsWith("src/") ? path.join(PACKAGE_ROOT, name) : name;
  return process.getBuiltinModule("node:module").createRequire(import.meta.filename)(id);
}
