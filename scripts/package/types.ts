/** Writes the type declarations of the exports into `dist`. */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { withSlashes } from "../../src/platform/node/system.ts";
import { stemOf } from "./manifest.ts";

const RELATIVE_IMPORT = /(from |import\(|import )"(\.[^"]*)\.ts"/g;
/**
 * The mark of private fields, and methods under a symbol of ours. With them, TypeScript would
 * refuse an object of the same class from another package.
 */
const PRIVATE_MARK = /^ *(#private|\[[A-Z_]+\]\(.*);\n/gm;

/** Copies those of the `declarations` that `sources`, which are paths from the root, refer to. */
export function copyTypes(sources: readonly string[], declarations: string, dist: string): void {
  // A set's iterator also visits what is added on the way.
  const modules = new Set(sources.map((source) => source.replace(/^src\/|\.ts$/g, "")));
  for (const name of modules) {
    const text = readFileSync(path.join(declarations, `${name}.d.ts`), "utf8");
    for (const [, , target] of text.matchAll(RELATIVE_IMPORT)) {
      modules.add(path.posix.join(name, "..", target!));
    }
    const file = path.join(dist, "types", `${name}.d.ts`);
    mkdirSync(path.dirname(file), { recursive: true });
    writeFileSync(file, text.replaceAll(RELATIVE_IMPORT, '$1"$2.js"').replaceAll(PRIVATE_MARK, ""));
  }
  for (const source of sources) {
    const text = `export * from "${source.replace(/^src/, "./types").replace(/ts$/, "js")}";\n`;
    writeFileSync(path.join(dist, `${stemOf(source)}.d.cts`), text);
    writeFileSync(path.join(dist, `${stemOf(source)}.d.mts`), text);
  }
}

/** Writes the declarations of `sources`, and of all that they import, into a new folder. */
export function emitDeclarations(sources: readonly string[], outDir: string): void {
  const project = {
    extends: path.join(PACKAGE_ROOT, "tsconfig.json"),
    compilerOptions: {
      noEmit: false,
      // `npm run check` does that.
      noCheck: true,
      declaration: true,
      emitDeclarationOnly: true,
      rootDir: path.join(PACKAGE_ROOT, "src"),
      outDir,
    },
    include: sources.map((source) => withSlashes(path.join(PACKAGE_ROOT, source))),
  };
  mkdirSync(outDir);
  writeFileSync(path.join(outDir, "tsconfig.json"), JSON.stringify(project));
  const tsc = path.join(PACKAGE_ROOT, "node_modules/typescript/bin/tsc");
  execFileSync(process.execPath, [tsc, "-p", outDir], { stdio: ["ignore", 2, 2] });
}
