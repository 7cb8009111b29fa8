/** The package.json of each published tarball, derived from that of the clone. */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { bundleFileOf, PACKAGE_ROOT } from "../../src/platform/node/assets.ts";

type Table = Readonly<Record<string, string>>;

/** Only the source file matters to the build. The export of package.json itself has none. */
interface Export {
  readonly "skein-source"?: string;
}

/** The fields of a package.json that the build reads. */
export interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license?: string;
  readonly repository?: object;
  readonly files: readonly string[];
  readonly engines: Table;
  readonly scripts?: Table;
  readonly bin?: Table;
  readonly exports: Readonly<Record<string, Export>>;
  readonly dependencies?: Table;
  readonly optionalDependencies?: Table;
  readonly peerDependencies?: Table;
  readonly peerDependenciesMeta?: object;
}

/** What only a clone needs. The build bundles the libraries, so they are `devDependencies`. */
const CLONE_FIELDS = ["private", "scripts", "devDependencies", "devEngines", "overrides"];

/** The exports that are also packages of their own. */
const LIBRARIES = {
  client: "A client for etcd and Skein, with locks, elections and a service registry",
  raft: "The Raft consensus algorithm as a library, without its own I/O",
};

/** What the package.json of each library would be, if it had a clone of its own. */
export function libraryManifests(server: Manifest): Manifest[] {
  return Object.entries(LIBRARIES).map(([part, description]) => ({
    name: `${server.name}-${part}`,
    version: server.version,
    description,
    keywords: ["etcd", part],
    license: server.license!,
    ...(server.repository && { repository: server.repository }),
    files: ["dist", "NOTICE"],
    exports: { ".": server.exports[`./${part}`]! },
    engines: server.engines,
  }));
}

/** The optional libraries that are not bundled, because they have native code. */
export function nativeLibraries({ optionalDependencies = {} }: Manifest): Table {
  return optionalDependencies;
}

/** Writes the package.json in `folder`. */
export function writeManifest(folder: string, manifest: object): void {
  writeFileSync(path.join(folder, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
}

/** Reads the package.json in `folder`. */
export function readManifest(folder = PACKAGE_ROOT): Manifest {
  return JSON.parse(readFileSync(path.join(folder, "package.json"), "utf8")) as Manifest;
}

/** The source files of the exports, as paths from the root. */
export function exportedSources(manifest: Manifest): string[] {
  return sourcesByExport(manifest).map(([, source]) => path.posix.normalize(source));
}

function sourcesByExport({ exports }: Manifest): (readonly [name: string, source: string])[] {
  return Object.entries(exports).flatMap(([name, { "skein-source": source }]) =>
    source === undefined ? [] : [[name, source] as const],
  );
}

/** The package.json in `dist`. It makes the declarations CommonJS, and names the build's commit. */
export function distManifest({ version }: Manifest): object {
  const git = spawnSync("git", ["rev-parse", "HEAD"], { cwd: PACKAGE_ROOT, encoding: "utf8" });
  return { type: "commonjs", version, gitHead: git.status === 0 ? git.stdout.trim() : "unknown" };
}

/** The name in `dist` of an export's files, without the extension. */
export function stemOf(source: string): string {
  return path.basename(bundleFileOf(path.posix.normalize(source)), ".cjs");
}

/** The package.json that users get. */
export function packedManifest(manifest: Manifest): object {
  const exports = sourcesByExport(manifest).map(([name, source]) => {
    const stem = `./dist/${stemOf(source)}`;
    const forms = {
      import: { types: `${stem}.d.mts`, default: `${stem}.mjs` },
      require: { types: `${stem}.d.cts`, default: `${stem}.cjs` },
    };
    return [name, forms] as const;
  });
  const subpaths = exports.filter(([name]) => name !== ".");
  const main = new Map(exports).get(".")!.require;
  return {
    ...Object.fromEntries(Object.entries(manifest).filter(([key]) => !CLONE_FIELDS.includes(key))),
    ...distManifest(manifest),
    files: manifest.files.filter((name) => name !== "bin"),
    bin:
      manifest.bin &&
      Object.fromEntries(Object.keys(manifest.bin).map((name) => [name, `dist/${name}.cjs`])),
    exports: { ...Object.fromEntries(exports), "./package.json": "./package.json" },
    // These three are for tools that do not read `exports`.
    main: main.default,
    types: main.types,
    typesVersions: {
      "*": Object.fromEntries(
        subpaths.map(([name, forms]) => [name.slice(2), [forms.require.types]]),
      ),
    },
    peerDependencies: { "@types/node": "*", ...manifest.peerDependencies },
    peerDependenciesMeta: { "@types/node": { optional: true }, ...manifest.peerDependenciesMeta },
  };
}
