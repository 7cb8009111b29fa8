// A v2 tree in a memory cluster, with requests and nodes as short texts.
import { VirtualClock } from "../../../sim/world/clock.ts";
import { V2KeyError } from "../errors.ts";
import { type KeyRequest, parseKeyRequest } from "../key-request.ts";
import { decodeNode, ROOT, type TreeEvent, type TreeNode } from "../layout.ts";
import { ROOT_NODE } from "../snapshot.ts";
import { Store } from "../store.ts";
import { MemoryCluster } from "./memory-cluster.ts";

/** Parses a text such as "PUT /a?value=1". */
export function requestOf(text: string): KeyRequest {
  const [method, path, query] = text.split(/[ ?]/) as [string, string, string?];
  return parseKeyRequest(method, path.replace(/\/$/, ""), new Map(new URLSearchParams(query)));
}

/** "/file=value" or "/directory/", and "~ms" if it expires. In-order names lose their zeros. */
export function nodeText({ path, isDirectory, value, expiresMs }: TreeNode): string {
  const expiry = expiresMs === null ? "" : `~${expiresMs}`;
  return `${path.replace(/\/0{19}/, "/#")}${isDirectory ? "/" : "="}${value}${expiry}`;
}

/** Makes an event from a text such as "set /file" or "delete /directory/". */
export function eventOf(index: number, text: string, value = ""): TreeEvent {
  const [action, name] = text.split(" ") as [string, string];
  const path = name.replace(/\/$/, "");
  const previous = { ...ROOT_NODE, path, isDirectory: path !== name, value };
  return { action, index, path, node: action === "delete" ? null : previous, previous };
}

/** The code and cause of a v2 error. @throws any other error. */
export function errorText(error: unknown): string {
  if (error instanceof V2KeyError) return `${error.errorCode} ${error.cause}`;
  throw error;
}

/** A tree after these writes, of which the first has index 2. The wall clock begins at 0. */
export async function newTree(...writes: string[]) {
  const clock = new VirtualClock(0);
  const cluster = new MemoryCluster();
  const options = { token: "caller", signal: new AbortController().signal };
  const access = { client: cluster.clientFor(options.token), options };
  /** Each write goes through a server of its own, unless it names a store. */
  const write = async (text: string, store = new Store(clock)): Promise<TreeEvent> =>
    (await store.write(access, requestOf(text))).event;
  const nodes = (): TreeNode[] =>
    cluster.kvs.flatMap((kv) => decodeNode(kv) ?? []).filter(({ path }) => path !== ROOT);
  for (const text of writes) await write(text);
  cluster.calls.length = 0;
  return { clock, cluster, access, write, nodes, dump: () => nodes().map(nodeText).join(" ") };
}
