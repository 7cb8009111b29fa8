/** The package.json of the tarball, derived from the clone's, whose exports name source files. */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { bundleFileOf, PACKAGE_ROOT } from "../../src/platform/node/assets.ts";

type Table = Readonly<Record<string, string>>;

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
  /** In a clone, `types` is the source file, and `default` loads it (scripts/exports). */
  readonly exports: Readonly<Record<string, { readonly types: string }>>;
  readonly dependencies?: Table;
  readonly optionalDependencies?: Table;
  readonly peerDependencies?: Table;
  readonly peerDependenciesMeta?: object;
}

/** The packages that bring a clone its Node, and that no user of the tarball gets (ADR 0001). */
export const NODE_PACKAGE = /^node-(bin|darwin|linux|win)-/;

/** What only a clone needs. The libraries under `dependencies` are in the bundle. */
const CLONE_FIELDS = [
  "private",
  "scripts",
  "dependencies",
  "devDependencies",
  "devEngines",
  "overrides",
];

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
  const all = Object.entries(optionalDependencies);
  return Object.fromEntries(all.filter(([name]) => !NODE_PACKAGE.test(name)));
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
  return Object.values(manifest.exports).map(({ types }) => path.posix.normalize(types));
}

/** The name in `dist` of an export's files, without the extension. */
export function stemOf(source: string): string {
  return path.basename(bundleFileOf(path.posix.normalize(source)), ".cjs");
}

/** The package.json that users get. */
export function packedManifest(manifest: Manifest): object {
  const exports = Object.entries(manifest.exports).map(([name, { types: source }]) => {
    const stem = `./dist/${stemOf(source)}`;
    const forms = {
      import: { types: `${stem}.d.mts`, default: `${stem}.mjs` },
      require: { types: `${stem}.d.cts`, default: `${stem}.cjs` },
    };
    return [name, forms] as const;
  });
  const subpaths = exports.filter(([name]) => name !== ".");
  const main = new Map(exports).get(".")!.require;
  const git = spawnSync("git", ["rev-parse", "HEAD"], { cwd: PACKAGE_ROOT, encoding: "utf8" });
  return {
    ...Object.fromEntries(Object.entries(manifest).filter(([key]) => !CLONE_FIELDS.includes(key))),
    ...(manifest.optionalDependencies && { optionalDependencies: nativeLibraries(manifest) }),
    type: "commonjs",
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
    gitHead: git.status === 0 ? git.stdout.trim() : "unknown",
  };
}
