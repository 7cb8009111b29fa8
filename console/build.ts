/** `npm run build:console`: bundles `console/src` into `console/dist`, each file as `NAME.gz`. */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { gzipSync } from "node:zlib";
import { rolldown } from "rolldown";

const SOURCES = path.join(import.meta.dirname, "src");
const DIST = path.join(import.meta.dirname, "dist");
const STYLES = [
  "uplot/dist/uPlot.min.css",
  "./src/styles/base.css",
  "./src/styles/views.css",
  "./src/styles/keys.css",
  "./src/styles/doctor.css",
  "./src/styles/phone.css",
];

/** Builds the console. Returns the size of all its compressed files, in bytes. */
export async function buildConsole(): Promise<number> {
  const bundle = await rolldown({
    input: { app: path.join(SOURCES, "main.tsx") },
    platform: "browser",
    tsconfig: path.join(import.meta.dirname, "tsconfig.json"),
  });
  const { output } = await bundle.generate({ minify: true, chunkFileNames: "[name].js" });
  await bundle.close();
  const styles = STYLES.map((name) => readFileSync(new URL(import.meta.resolve(name)), "utf8"));
  const files = new Map<string, string | Buffer>([
    ...output.flatMap((file) =>
      file.type === "chunk" ? [[file.fileName, file.code] as const] : [],
    ),
    ["app.css", styles.join("\n")],
    ["icon.svg", readFileSync(path.join(SOURCES, "icon.svg"))],
    // Last, because its age tells `npm start` whether the build is complete and current.
    ["index.html", readFileSync(path.join(SOURCES, "index.html"))],
  ]);
  mkdirSync(DIST, { recursive: true });
  for (const name of readdirSync(DIST)) {
    if (name.endsWith(".gz") && !files.has(name.slice(0, -3))) rmSync(path.join(DIST, name));
  }
  let bytes = 0;
  for (const [name, content] of files) {
    const packed = gzipSync(content, { level: 9 });
    // A running member, or another build, may use the folder at the same time.
    const temporary = path.join(DIST, `${process.pid}.tmp`);
    writeFileSync(temporary, packed);
    renameSync(temporary, path.join(DIST, `${name}.gz`));
    bytes += packed.length;
  }
  return bytes;
}

if (import.meta.main) {
  const bytes = await buildConsole();
  process.stderr.write(`skein: built the web console (${Math.round(bytes / 1000)} KB)\n`);
}
