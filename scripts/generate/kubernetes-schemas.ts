/**
 * Generates the table of Kubernetes' field numbers and names from its published Go modules. It
 * needs Go to download them. The struct tags are the source, because the .proto files do not say
 * how a field appears in JSON.
 *
 * A message is a list of `NUMBER:NAME:TYPE`. An empty name inlines the field. `?` after the name
 * omits a zero value. `[]` before the type makes a list, and `{}` a map.
 */
import { execFileSync } from "node:child_process";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";

/** Kubernetes 1.37. It never reuses a field number, so the table also fits older releases. */
export const VERSION = "v0.37.2";
const OUTPUT = new URL("../../src/kubernetes/gen/schemas.ts", import.meta.url);
/** Types that have their own JSON form, which the decoder knows by these names. */
const CUSTOM = /^(?:\w+\.)?(Time|MicroTime|Quantity|IntOrString|FieldsV1|RawExtension)$/;

interface Declaration {
  /** The text after the type's name. */
  readonly text: string;
  readonly goPackage: string;
  /** The packages that its file imports, by alias. */
  readonly imports: ReadonlyMap<string, string>;
}

/** Downloads the module `k8s.io/NAME`, and returns its directory. */
export function moduleDir(name: string): string {
  const args = ["mod", "download", "-json", `k8s.io/${name}@${VERSION}`];
  return (JSON.parse(String(execFileSync("go", args, { cwd: tmpdir() }))) as { Dir: string }).Dir;
}

/** The last two segments of a directory or an import path, such as `core/v1`. */
function packageOf(location: string): string {
  return location.split("/").slice(-2).join("/");
}

const declarations = new Map<string, Declaration>();
const apiVersions = new Map<string, string>();
const messages = new Map<string, string>();

function readGoFile(file: string): void {
  const source = readFileSync(file, "utf8").replaceAll(/^\s*\/\/.*\n/gm, "");
  const goPackage = packageOf(path.dirname(file));
  const imports = new Map<string, string>();
  for (const [, alias, from] of source.matchAll(/^(?:import |\t)(?:(\w+) )?"(k8s\.io\S+)"/gm)) {
    imports.set(alias ?? path.basename(from!), packageOf(from!));
  }
  for (const [, name, text] of source.matchAll(/^type (\w+) (?:= )?(struct \{$[^]*?^\}|\S+)/gm)) {
    declarations.set(`${goPackage}.${name}`, { text: text!, goPackage, imports });
  }
  const group = /^const GroupName = "(.*)"/m.exec(source)?.[1];
  if (group === undefined || group === "meta.k8s.io") return;
  apiVersions.set(goPackage, path.posix.join(group, path.basename(goPackage)));
}

/** Translates a Go type, and adds the messages that it needs. */
function typeOf(goType: string, scope: Declaration): string {
  if (goType.startsWith("*")) return typeOf(goType.slice(1), scope);
  if (goType === "[]byte") return "bytes";
  if (goType === "string" || goType === "bool") return goType;
  if (/^u?int\d*$/.test(goType)) return "int";
  if (CUSTOM.test(goType)) return goType.replace(CUSTOM, "$1");
  if (goType.startsWith("[]")) return `[]${typeOf(goType.slice(2), scope)}`;
  const element = /^map\[.*?\](.*)/.exec(goType)?.[1];
  // Protobuf has no map of lists, so such a list is wrapped in a message.
  if (element !== undefined) return `{}${typeOf(element, scope).replace("[]string", "strings")}`;
  const [local, alias] = goType.split(".").reverse();
  const name = `${alias === undefined ? scope.goPackage : scope.imports.get(alias)}.${local}`;
  const declaration = declarations.get(name);
  if (declaration === undefined) throw new Error(`${scope.goPackage} uses the unknown ${goType}`);
  if (!declaration.text.startsWith("struct")) return typeOf(declaration.text, declaration);
  if (!messages.has(name)) {
    // A type may contain itself.
    messages.set(name, "");
    messages.set(name, [...fieldsOf(declaration)].join(" "));
  }
  return name;
}

function* fieldsOf(struct: Declaration): Generator<string> {
  for (const [, goName, goType, tags] of struct.text.matchAll(/^\t(?:(\w+) +)?(\S+) +`(.*?)`/gm)) {
    const number = /protobuf:"\w+,(\d+)/.exec(tags!)?.[1];
    if (number === undefined || goType!.endsWith("TypeMeta")) continue;
    const name = /json:"([^,"]+)/.exec(tags!)?.[1] ?? goName ?? "";
    const type = typeOf(goType!, struct);
    // Go's `omitempty` keeps structs, and pointers to zero.
    const isScalar = /^[a-z]+$/.test(type) && !goType!.startsWith("*");
    const omitsZero = /omitzero/.test(tags!) || (isScalar && /json:"[^"]*omitempty/.test(tags!));
    yield `${number}:${name}${omitsZero ? "?" : ""}:${type}`;
  }
}

function table(name: string, entries: Iterable<readonly [string, string]>): string {
  const lines = [...entries].map(([key, value]) => `  "${key}": "${value}",\n`).sort();
  return `export const ${name}: Readonly<Record<string, string>> = {\n${lines.join("")}};\n`;
}

if (import.meta.main) {
  const patterns = [
    `${moduleDir("api")}/*/*/*.go`,
    `${moduleDir("apimachinery")}/pkg/{apis/meta/v1,types,runtime}/*.go`,
  ];
  for (const file of globSync(patterns))
    if (!/generated|_test\.go/.test(path.basename(file))) readGoFile(file);
  const kinds = new Map<string, string>();
  for (const [name, each] of declarations) {
    const apiVersion = apiVersions.get(each.goPackage);
    const kind = name.split(".")[1]!;
    const isObject = each.text.includes(".TypeMeta ") && each.text.includes(".ObjectMeta ");
    if (apiVersion !== undefined && isObject)
      kinds.set(`${apiVersion} ${kind}`, typeOf(kind, each));
  }
  const header =
    "// Generated by scripts/generate/kubernetes-schemas.ts. Do not edit.\n" +
    `// Describes k8s.io/api and k8s.io/apimachinery ${VERSION} (Apache-2.0).\n`;
  writeFileSync(OUTPUT, [header, table("KINDS", kinds), table("MESSAGES", messages)].join("\n"));
}
