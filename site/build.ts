/** `npm run docs [-- --base PATH --out DIR]`: builds the documentation site. See site/README.md. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { Application } from "typedoc";
import { build } from "vitepress";
import { buildPlayground } from "../playground/build.ts";
import { ROOT } from "./navigation.ts";
import { stagePages } from "./stage.ts";

const SITE = import.meta.dirname;
const { values } = parseArgs({
  options: {
    base: { type: "string", default: "/" },
    out: { type: "string", default: path.join(SITE, "dist") },
  },
});
/** The path below which the site is served, with a slash at each end. */
const base = path.posix.join("/", values.base, "/");
const outDir = path.resolve(values.out);

/** Documents each entry point of the package, under the name by which users import it. */
async function buildApiReference(): Promise<void> {
  const manifest = readFileSync(path.join(ROOT, "package.json"), "utf8");
  const { name, exports } = JSON.parse(manifest) as {
    name: string;
    exports: Record<string, string | { "skein-source": string }>;
  };
  const sources = Object.entries(exports).flatMap(([subpath, target]) =>
    typeof target === "string" ? [] : [{ subpath, file: path.join(ROOT, target["skein-source"]) }],
  );
  const typedoc = await Application.bootstrap({
    name: "Skein's API for Node",
    entryPoints: sources.map(({ file }) => file),
    tsconfig: path.join(SITE, "tsconfig.api.json"),
    navigationLinks: { Documentation: base },
    readme: "none",
    includeHierarchySummary: false,
    disableSources: true,
    excludeExternals: true,
    excludeInternal: true,
    // `npm run check` checks the types, with a newer compiler than TypeDoc supports.
    skipErrorChecking: true,
    sortEntryPoints: false,
  });
  const entryPoints = typedoc.getEntryPoints()!;
  for (const [at, { subpath }] of sources.entries()) {
    entryPoints[at].displayName = path.posix.join(name, subpath);
  }
  await typedoc.generateDocs(typedoc.converter.convert(entryPoints), path.join(outDir, "api"));
  if (typedoc.logger.hasErrors()) throw new Error("TypeDoc failed; see the lines above");
}

async function writePlayground(dir: string): Promise<void> {
  mkdirSync(dir, { recursive: true });
  for (const [name, text] of await buildPlayground("../"))
    writeFileSync(path.join(dir, name), text);
}

await stagePages(path.join(SITE, ".pages"));
await build(SITE, { base, outDir });
await buildApiReference();
await writePlayground(path.join(outDir, "playground"));
console.log(`The site is in ${outDir}.`);
console.log(`To read it, run: npm run docs:serve -- --base ${base} --outDir ${outDir}`);
