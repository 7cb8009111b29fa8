import type { Finding, Import, Project, SourceFile } from "./project.ts";
import { isTest } from "./project.ts";

/** What a folder may import. A name with a slash is a folder of the second level only. */
interface Allowance {
  readonly values: readonly string[];
  readonly types?: readonly string[];
}

const BELOW_STATE = ["base", "proto", "platform", "wire", "raft", "storage"];
/** The stores of the state machine. Each may know only the types of the others. */
const STORES = ["state/lease", "state/auth", "state/membership", "state/mvcc"];
const BELOW_SERVICE = [...BELOW_STATE, "rpc", "state", "consensus"];
const BELOW_MEMBER = [...BELOW_SERVICE, "service", "edge", "replica"];
const EVERYTHING = [...BELOW_MEMBER, "member"];
/** These programs reach a cluster only through the client API, so they also work with etcd. */
const BELOW_PROGRAMS = [
  "base",
  "proto",
  "platform",
  "platform/node",
  "wire",
  "rpc",
  "edge",
  "client",
];
/** Undo and the doctor also run in a browser, which cannot use the client library. */
const BELOW_UNDO = ["base", "proto", "wire", "remote-store", "kubernetes"];
/** Work on files needs the formats and the state machine, but no running member. */
const BELOW_OFFLINE = [
  "base",
  "proto",
  "platform",
  "platform/node",
  "storage",
  "state",
  "federation",
  "shards",
  "programs/backup",
];

/** The table "Layers" of src/README.md. A folder may always import its own files. */
const ALLOWED: Readonly<Record<string, Allowance>> = {
  base: { values: [] },
  proto: { values: ["base"] },
  x509: { values: ["base"] },
  platform: { values: ["base"] },
  "platform/node": { values: ["base", "x509"] },
  wire: { values: ["base", "proto", "platform"] },
  raft: { values: ["base"], types: ["proto"] },
  storage: { values: ["base", "proto", "platform"], types: ["raft"] },
  rpc: { values: ["base", "proto", "platform", "wire"] },
  ...Object.fromEntries(STORES.map((store) => [store, { values: BELOW_STATE, types: STORES }])),
  "state/kv": { values: [...BELOW_STATE, ...STORES] },
  consensus: {
    values: ["base", "proto", "platform", "wire", "raft", "storage/wal", "storage/snap"],
  },
  "state/apply": { values: [...BELOW_STATE, ...STORES, "state/kv"], types: ["consensus"] },
  // The prefix quota groups keys as the doctor does.
  service: { values: [...BELOW_SERVICE, "kubernetes/keys.ts"] },
  edge: { values: ["base", "proto", "platform", "wire", "rpc"] },
  // The peer API is not in the method table: its routes call the transport and services directly.
  "edge/peer": { values: [...BELOW_SERVICE, "service"] },
  replica: { values: [...BELOW_SERVICE, "service"] },
  // Other clusters are reached through their client API.
  federation: { values: [...BELOW_SERVICE, "service", "replica", "client"] },
  shards: { values: [...BELOW_SERVICE, "service", "replica"] },
  member: { values: [...BELOW_MEMBER, "platform/node", "client", "shards"], types: ["federation"] },
  sim: { values: EVERYTHING, types: ["client"] },
  client: { values: ["base", "proto", "wire", "x509"] },
  "remote-store": { values: ["wire"] },
  "key-file": { values: ["base", "wire", "remote-store"] },
  kubernetes: { values: ["base", "proto", "remote-store"] },
  undo: { values: BELOW_UNDO },
  doctor: { values: BELOW_UNDO },
  "doctor/node": { values: [...BELOW_UNDO, "client", "programs/common"] },
  programs: { values: BELOW_PROGRAMS },
  // It asks the code of a restore which clusters are related, and which versions it can open.
  "programs/backup": {
    values: [
      ...BELOW_PROGRAMS,
      "programs/common",
      "storage/restore/restored-ids.ts",
      "storage/schema",
    ],
  },
  "programs/console": { values: [...BELOW_PROGRAMS, "doctor"] },
  offline: { values: [...BELOW_OFFLINE, "raft", "kubernetes", "replica/repair/replacement-id.ts"] },
  "cli/programs": {
    values: [
      ...BELOW_PROGRAMS,
      "programs",
      "cli/common",
      "cli/server",
      // The retention of `skein backup` replays backups.
      "offline/backup/same-history.ts",
      "cli/utl/program.ts",
    ],
  },
  // Flags and tables in Go's manner.
  "cli/common": { values: ["base", "platform/node"], types: ["replica"] },
  "cli/server": {
    values: [
      ...EVERYTHING,
      "client",
      "platform/node",

      "cli/common",
      "cli/programs",
      "programs/v2",
    ],
  },
  "cli/cluster": {
    values: ["base/terminal", "client", "platform/node", "cli/common", "cli/server"],
    types: ["platform"],
  },
  "cli/ctl": {
    values: [
      "client",
      "base",
      "platform/resolver.ts",
      "programs/common",
      "platform/node",

      "cli/common",
      "cli/utl",
      "offline",
      "remote-store",
      "key-file",
      "kubernetes",
      "undo",
      "doctor",
      "embed/store-server.ts",
      // `migrate plan` asks the server's flag parser.
      "cli/server/flags/report.ts",
      "cli/programs",
    ],
  },
  "cli/utl": {
    values: [
      ...BELOW_OFFLINE,
      "offline",
      "cli/common",
      "cli/server/flags/report.ts",
      "cli/server/expected-host.ts",
    ],
    types: ["raft", "replica"],
  },
  "cli/bench": { values: ["client", "base", "platform", "platform/node"] },
  // It uses the server's flag parser, and the simulator's disk and network.
  embed: { values: [...EVERYTHING, "platform/node", "client", "cli/server", "sim/world"] },
  "index.ts": { values: [...EVERYTHING, "embed"] },
};

/** Folders and files where Node's own modules and the names of the outside world may be used. */
const NODE_HOMES = [
  /^src\/(base|platform)\/node\//,
  /^src\/(cli|doctor|embed|kubernetes|offline|programs|undo|x509)\//,
  /^src\/client\/tls\.ts$/,
];
/** The socket adapters, files named `node-…`: of Node's modules only these. */
const SOCKET_HOMES = [/^src\/(client|edge)\/([\w-]+\/)*node-[\w-]+\.ts$/];
const SOCKET_MODULES = ["node:diagnostics_channel", "node:events", "node:net"];
/** This file takes a pure function from Node, which does not reach the outside world. */
const CHECKSUM_HOME = "src/storage/bolt/checksums/value-checksum.ts";
/** Packages of the registry are for programs and for the real platform. */
const PACKAGE_HOMES = NODE_HOMES;

/** True where the names of the outside world (timers, process …) are at home. */
export function isNodeHome(file: string): boolean {
  return (
    !file.startsWith("src/") ||
    isTest(file) ||
    [...NODE_HOMES, ...SOCKET_HOMES].some((home) => home.test(file))
  );
}

/** Ranks, Node's modules, packages, tests imported by code, cycles, files nobody imports. */
export function checkImports(project: Project): readonly Finding[] {
  const findings: Finding[] = [];
  for (const source of project.sources) {
    if (!source.path.startsWith("src/")) continue;
    for (const each of source.imports) {
      const message = problem(source, each, project);
      if (message !== undefined) {
        findings.push({ path: source.path, line: each.line, rule: "imports", message });
      }
    }
  }
  return [...findings, ...findCycles(project), ...findDeadFiles(project)];
}

function problem(source: SourceFile, each: Import, project: Project): string | undefined {
  if (isTest(source.path)) return undefined;
  if (each.specifier.startsWith("node:")) return nodeProblem(source.path, each.specifier);
  if (each.target === undefined) {
    return PACKAGE_HOMES.some((home) => home.test(source.path))
      ? undefined
      : `package ${each.specifier} is for platform/node and cli only`;
  }
  if (!project.texts.has(each.target)) return `${each.specifier} does not exist`;
  if (isTest(each.target)) return `${each.specifier} is for tests only`;
  if (each.target.startsWith("src/base/node/") && !isNodeHome(source.path)) {
    return `${each.specifier} is for platform/node, cli and socket adapters only`;
  }
  return rankProblem(source.path, each.target, each.typeOnly);
}

function nodeProblem(file: string, specifier: string): string | undefined {
  const isSocket = SOCKET_HOMES.some((home) => home.test(file));
  if (!isSocket && isNodeHome(file)) return undefined;
  if (isSocket && SOCKET_MODULES.includes(specifier)) return undefined;
  if (file === CHECKSUM_HOME && specifier === "node:zlib") return undefined;
  return `${specifier} is for platform/node, cli and socket adapters only`;
}

function rankProblem(from: string, to: string, typeOnly: boolean): string | undefined {
  if (!to.startsWith("src/")) return `${to} is outside src`;
  const [own, ownSecond] = from.split("/").slice(1);
  const [other, otherSecond] = to.split("/").slice(1);
  const toNode = other === "platform" && otherSecond === "node";
  if (own === other && !((own === "cli" || own === "state") && ownSecond !== otherSecond)) {
    return toNode && ownSecond !== "node"
      ? "platform declares, platform/node implements"
      : undefined;
  }
  const allowed = ALLOWED[`${own}/${ownSecond}`] ?? ALLOWED[own!];
  if (allowed === undefined) return `${own} is in no rank; see scripts/check/tidy/imports.ts`;
  const matches = (name: string): boolean =>
    name === `${other}/${otherSecond}` || `src/${name}` === to || (name === other && !toNode);
  if (allowed.values.some(matches)) return undefined;
  if (allowed.types?.some(matches)) {
    return typeOnly ? undefined : `${own} may import only types of ${other}`;
  }
  return `${own} may not import ${toNode ? "platform/node" : other}`;
}

/** Cycles between files, type imports included (Tarjan's components). */
function findCycles(project: Project): readonly Finding[] {
  const byPath = new Map(project.sources.map((source) => [source.path, source]));
  const order = new Map<string, number>();
  const low = new Map<string, number>();
  const stack: string[] = [];
  const findings: Finding[] = [];
  const visit = (file: string): void => {
    const place = order.size;
    order.set(file, place);
    low.set(file, place);
    stack.push(file);
    for (const { target } of byPath.get(file)!.imports) {
      if (target === undefined || !byPath.has(target)) continue;
      if (!order.has(target)) visit(target);
      if (stack.includes(target)) low.set(file, Math.min(low.get(file)!, low.get(target)!));
    }
    if (low.get(file) !== place) return;
    const members = stack.splice(stack.indexOf(file));
    if (members.length > 1) {
      const message = `import cycle: ${members.join(", ")}`;
      findings.push({ path: file, line: 1, rule: "cycle", message });
    }
  };
  for (const source of project.sources) if (!order.has(source.path)) visit(source.path);
  return findings;
}

/** Files that programs start with, or that a user imports. */
const ENTRIES = [
  /^src\/index\.ts$/,
  /^src\/client\/index\.ts$/,
  /^src\/embed\/(testing|multiraft)\.ts$/,
  /^src\/cli\/\w+\/(\w+-)?main\.ts$/,
];

function findDeadFiles(project: Project): readonly Finding[] {
  const alive = new Set<string>();
  for (const source of project.sources) {
    for (const { target } of source.imports) if (target !== undefined) alive.add(target);
    for (const mention of source.mentions) alive.add(mention);
  }
  return project.sources
    .filter(
      ({ path }) =>
        path.startsWith("src/") &&
        !path.endsWith(".test.ts") &&
        !alive.has(path) &&
        !ENTRIES.some((entry) => entry.test(path)),
    )
    .map(({ path }) => ({ path, line: 1, rule: "dead", message: "no file imports it" }));
}
