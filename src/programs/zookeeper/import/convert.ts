// Decides which of ZooKeeper's nodes are imported, and refuses those that could not be served.

import { type Identity, REQUEST_BYTES_MAX } from "../protocol/codes.ts";
import { ACL_CHARACTERS_MAX, entriesOf, isValidIdentity } from "../state/acl.ts";
import { ZkMachine } from "../state/machine.ts";
import { isValidPath, parentPath } from "../state/paths.ts";
import { builtInRecords, type NodeRecord, nodeRecord } from "../state/tree.ts";
import { type Checkpoint, firstCheckpoint } from "../store/formats.ts";
import { ZkImportError } from "./files.ts";
import { type Recovered, zxidText } from "./recover.ts";
import type { StoredNode } from "./replay.ts";

/** Leaves half of the safe integers for new writes. It takes a million elections to get here. */
const ZXID_MAX = 2 ** 52;
/** Enough of a path for the operator to find its node. */
const SHOWN_PATH_MAX = 200;
/** The Base64 of 16, 28, 32, 48 or 64 bytes: the hashes of MD5, SHA-2 and SHA-3. SHA-1 has 20. */
const OTHER_DIGEST = /:(?:[\w+/]{22}==|[\w+/]{38}==|[\w+/]{43}=|[\w+/]{64}|[\w+/]{86}==)$/;

/** What an import writes. */
export interface ImportedTree {
  /** A parent precedes its children. */
  readonly records: readonly NodeRecord[];
  readonly checkpoint: Checkpoint;
  /** How many ephemeral nodes were left out. */
  readonly ephemerals: number;
}

/**
 * Leaves out ephemeral nodes, quotas and the ensemble's configuration. A client would otherwise
 * find the addresses of the old servers there, and connect to them. @throws ZkImportError
 */
export function convert({ nodes, zxid }: Recovered, warn: (text: string) => void): ImportedTree {
  if (zxid > ZXID_MAX) throw new ZkImportError(`the zxid ${zxidText(zxid)} is too high to import`);
  const machine = new ZkMachine({ zxid });
  const { tree } = machine;
  const byPath = new Map(builtInRecords(tree.acls).map((record) => [record.path, record]));
  const warnings = new Set<string>();
  let ephemerals = 0;
  for (const [path, node] of nodes) {
    if (node.session !== 0n) ephemerals += 1;
    else if (path.startsWith("/zookeeper/quota/")) warnings.add("quotas are left out");
    else if (path !== "/zookeeper/config") byPath.set(path, recordOf(path, node));
  }
  const records = [...byPath.keys()].sort().map((path) => byPath.get(path)!);
  for (const record of records) {
    if (!byPath.has(parentPath(record.path)!)) throw inconsistent(record.path, "parent");
    tree.add(record);
  }
  for (const text of aclWarnings(records)) warnings.add(text);
  if (tree.bytes > machine.settings.treeBytesMax)
    warnings.add(`the tree cannot grow until you set --max-tree-bytes above ${tree.bytes}`);
  for (const text of warnings) warn(text);
  return { records, checkpoint: firstCheckpoint(machine), ephemerals };
}

/**
 * One warning for each kind of ACL entry that locks clients out, with an example.
 * @throws ZkImportError for a digest that no login can match.
 */
function aclWarnings(records: readonly NodeRecord[]): string[] {
  const examples = new Map<string, string>();
  for (const [acl, [{ path }]] of Map.groupBy(records, (record) => record.acl)) {
    for (const entry of entriesOf(acl)) {
      if (entry.scheme === "digest" && OTHER_DIGEST.test(entry.id)) throw otherDigest(path);
      const problem = problemOf(entry);
      if (problem !== null) examples.set(problem, `${shown(entry.id)} at ${shown(path)}`);
    }
  }
  return [...examples].map(([problem, example]) => `${problem}. An example is ${example}`);
}

function problemOf(entry: Identity): string | null {
  if (!isValidIdentity(entry))
    return `some ACL entries of the scheme "${entry.scheme}" are unsupported, and match nobody`;
  if (entry.scheme !== "sasl") return null;
  // ZooKeeper can remove the host and the realm, so a plain name may be a principal too.
  return /[@/]/.test(entry.id)
    ? "some ACLs seem to name Kerberos principals, and Kerberos is not supported. Their clients " +
        "must log in with DIGEST-MD5, under the same names in --users-file"
    : "some ACLs name SASL users. List them in --users-file; they cannot log in with Kerberos";
}

function recordOf(path: string, node: StoredNode): NodeRecord {
  const { acl, data } = node;
  if (acl === undefined) throw inconsistent(path, "ACL");
  const problem =
    (!isValidPath(path) && "its path is invalid or too long") ||
    (acl.text.length > ACL_CHARACTERS_MAX && "its ACL is too long") ||
    ((data ?? "").length > REQUEST_BYTES_MAX && "its data has 1 MiB or more");
  if (problem === false) return nodeRecord({ ...node, path, acl });
  throw new ZkImportError(`cannot import ${shown(path)}: ${problem}. Change it in ZooKeeper first`);
}

function otherDigest(path: string): ZkImportError {
  return new ZkImportError(
    `cannot import ${shown(path)}: its ACL has a digest that is not SHA-1, so its owner would be ` +
      "locked out. ZooKeeper's digestAlg is not supported. Replace such entries with SHA-1 " +
      "digests or SASL users in ZooKeeper first",
  );
}

function inconsistent(path: string, part: string): ZkImportError {
  return new ZkImportError(
    `the node ${shown(path)} has no ${part}. Check that all files come from one server`,
  );
}

function shown(path: string): string {
  return JSON.stringify(path.slice(0, SHOWN_PATH_MAX));
}
