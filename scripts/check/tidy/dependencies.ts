import type { Finding, Project, SourceFile } from "./project.ts";
import { isTest } from "./project.ts";

/** Development packages that no source file names, each with the tool that loads it. */
const LOADED_BY: Readonly<Record<string, string>> = {
  "@types/node": "tsc",
  typescript: "tsc",
  "oxlint-tsgolint": "oxlint",
};

type Manifest = Readonly<Record<string, Readonly<Record<string, string>> | undefined>>;

/**
 * Finds packages in package.json that nothing uses, or that it lists twice. Only product code
 * justifies a runtime package.
 */
export function checkDependencies(project: Project): readonly Finding[] {
  const manifest = JSON.parse(project.texts.get("package.json") ?? "{}") as Manifest;
  const product = project.sources.filter(({ path }) => path.startsWith("src/") && !isTest(path));
  const everything = project.sources.filter(({ path }) => !path.startsWith("scripts/check/tidy"));
  const imported = new Set(
    project.sources.flatMap(({ imports }) => imports.map(({ specifier }) => specifier)),
  );
  const namesIn = (section: string): string[] => Object.keys(manifest[section] ?? {});
  const runtime = [...namesIn("dependencies"), ...namesIn("optionalDependencies")];
  const unused = [
    ...runtime.filter((name) => !isNamedIn(product, name)),
    ...namesIn("devDependencies").filter(
      (name) =>
        !imported.has(name) &&
        !isNamedIn(everything, LOADED_BY[name] ?? name.replace(/^@types\//, "")),
    ),
  ];
  // npm takes such a package for a development one, and `--omit=dev` leaves it out.
  const doubled = namesIn("devDependencies").filter((name) => runtime.includes(name));
  return [
    ...unused.map((name) => `${name} is not used`),
    ...doubled.map((name) => `${name} is a runtime package: remove it from devDependencies`),
  ].map((message) => ({ path: "package.json", line: 1, rule: "dependencies", message }));
}

/** Matches string literals, because packages are also loaded by `require` and run as commands. */
function isNamedIn(sources: readonly SourceFile[], name: string): boolean {
  return sources.some(({ text }) => text.includes(`"${name}"`) || text.includes(`"${name}/`));
}
