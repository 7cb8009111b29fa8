import { type Finding, isTest, type Project } from "./project.ts";

/**
 * No two exported classes have the same name, so that a search or a stack trace leads to one file.
 * The client library is exempt: its names are public, and its users do not see the server's.
 */
export function checkClassNames(project: Project): readonly Finding[] {
  const findings: Finding[] = [];
  const pathsByName = new Map<string, string>();
  for (const source of project.sources) {
    const { path } = source;
    if (!path.startsWith("src/") || path.startsWith("src/client/") || isTest(path)) continue;
    for (const node of source.program.body) {
      if (node.type !== "ExportNamedDeclaration") continue;
      if (node.declaration?.type !== "ClassDeclaration") continue;
      const { name } = node.declaration.id!;
      if (pathsByName.has(name)) {
        const message = `${pathsByName.get(name)} also exports a class ${name}; rename one`;
        findings.push({ path, line: source.lineOf(node.start), rule: "class-name", message });
      }
      pathsByName.set(name, path);
    }
  }
  return findings;
}
