/** The list of the third-party code that we ship, as licence notices and as an SBOM. */
import { existsSync, globSync, readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { PACKAGE_ROOT } from "../../src/platform/node/assets.ts";
import { VERSION as KUBERNETES_VERSION } from "../generate/kubernetes-schemas.ts";
import { withSlashes } from "../../src/platform/node/system.ts";
import { type Manifest, readManifest } from "./manifest.ts";

/** A library, or Node itself. */
export interface Component {
  readonly name: string;
  readonly version: string;
  /** An SPDX expression. */
  readonly license: string;
  /** Its package URL. */
  readonly purl: string;
  /** The texts of its licence and notice files. */
  readonly texts: readonly string[];
}

/** The files of the clone that every package and archive contains. */
export const LEGAL_FILES = ["LICENSE", "NOTICE"];

const PACKAGE_FOLDER = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/;
const BARE_IMPORT = /(?:from |import\()"((?:@[\w.-]+\/)?[\w-][\w.-]*)["/]/g;

/** The texts of the licence and notice files in `folder`. */
function licenseTexts(folder: string): string[] {
  return readdirSync(folder)
    .filter((name) => /^(licen[cs]e|notice|copying)/i.test(name))
    .map((name) => readFileSync(path.join(folder, name), "utf8").trim());
}

/** The libraries that the web console imports, and their dependencies. */
function consoleLibraries(): Set<string> {
  const names = globSync("console/src/**/*.{ts,tsx}", { cwd: PACKAGE_ROOT })
    .filter((file) => !file.includes(".test."))
    .map((file) => readFileSync(path.join(PACKAGE_ROOT, file), "utf8"))
    .flatMap((text) => [...text.matchAll(BARE_IMPORT)].map(([, name]) => name!));
  const folders = new Set(names.map((name) => path.join(PACKAGE_ROOT, "node_modules", name)));
  for (const folder of folders) {
    for (const name of Object.keys(readManifest(folder).dependencies ?? {})) {
      const nested = path.join(folder, "node_modules", name);
      folders.add(existsSync(nested) ? nested : path.join(PACKAGE_ROOT, "node_modules", name));
    }
  }
  return folders;
}

/** The Go modules that our table of Kubernetes' fields is generated from. */
function kubernetesModules(): Component[] {
  return ["k8s.io/api", "k8s.io/apimachinery"].map((name) => ({
    name,
    version: KUBERNETES_VERSION.slice(1),
    license: "Apache-2.0",
    purl: `pkg:golang/${name}@${KUBERNETES_VERSION}`,
    texts: ["Copyright The Kubernetes Authors. The licence's text is in Skein's file LICENSE."],
  }));
}

/** The libraries of the console, and those that `bundledFiles` (absolute paths) belong to. */
export function bundledComponents(bundledFiles: readonly string[]): Component[] {
  const folders = bundledFiles.flatMap((file) => PACKAGE_FOLDER.exec(withSlashes(file))?.[0] ?? []);
  const byPurl = new Map<string, Component>();
  for (const folder of new Set([...folders, ...consoleLibraries()])) {
    const { name, version, license } = readManifest(folder);
    if (license === undefined) throw new Error(`${name} declares no licence, so we cannot ship it`);
    const purl = `pkg:npm/${name.replace("@", "%40")}@${version}`;
    byPurl.set(purl, { name, version, license, purl, texts: licenseTexts(folder) });
  }
  return [...kubernetesModules(), ...byPurl.values()].sort((a, b) => (a.purl < b.purl ? -1 : 1));
}

/** The text of THIRD-PARTY-NOTICES.txt. */
export function noticesText(components: readonly Component[]): string {
  const sections = components.map(({ name, version, license, texts }) =>
    [`${name} ${version} (${license})`, ...texts].join("\n\n"),
  );
  const intro = "Skein includes the following third-party software.";
  return `${[intro, ...sections].join(`\n\n${"=".repeat(80)}\n\n`)}\n`;
}

/** An SBOM in the JSON format of CycloneDX 1.5. */
export function sbomText(product: Manifest, components: readonly Component[]): string {
  const sbom = {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: { component: { type: "application", name: product.name, version: product.version } },
    components: components.map(({ name, version, license, purl }) => {
      return { type: "library", name, version, purl, licenses: [{ expression: license }] };
    }),
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}
