// The commands for keys and directories, with the output of etcdctl 3.4.

import { posix } from "node:path";
import { ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { goJsonString } from "../../../base/go/go-text.ts";
import type { Command, Invocation } from "../io.ts";
import { Api, type Call, failure, flag, type Parameters, parse, V2Exit } from "./api.ts";

/** The pause before a watch that the server has ended asks again. */
const RETRY_MS = 100;
const FORMATS = ["simple", "extended", "json"];

interface Node {
  readonly key?: string;
  readonly value?: string;
  readonly dir?: boolean;
  readonly nodes?: readonly Node[];
  readonly createdIndex?: number;
  readonly modifiedIndex?: number;
  readonly expiration?: string;
  readonly ttl?: number;
}

interface Result {
  readonly action: string;
  readonly node: Node;
  readonly prevNode?: Node;
  /** The index of the store. */
  readonly index: string;
}

interface ErrorBody {
  readonly errorCode: number;
  readonly message: string;
  readonly cause?: string;
  readonly index: number;
}

const TTL = flag("ttl", "int", "seconds until it expires");
const SORT = flag("sort", "bool", "sort the result");
const QUORUM = flag("quorum,q", "bool", "read through the leader");
const RECURSIVE = flag("recursive,r", "bool", "include everything below the key");
const AFTER_INDEX = flag("after-index", "int", "report changes after this index");

function keyOf({ args }: Invocation): string {
  if (args[0] === undefined) throw failure(V2Exit.badArgs, "key required");
  return args[0];
}

async function valueOf({ args, io }: Invocation): Promise<string> {
  const value = args[1] ?? ((await io.readAll()) || null);
  if (value === null) throw failure(V2Exit.badArgs, "value required");
  return value;
}

/** Null if the server ended a watch without an event. @throws ToolError */
async function send(
  api: Api,
  key: string,
  call: Omit<Call, "path">,
  onEmpty = (_index: string): void => {},
): Promise<Result | null> {
  if (`${posix.normalize(`./${key}`)}/`.startsWith("../"))
    throw failure(V2Exit.badArgs, `the key ${key} is above the root`);
  const path = `/v2/keys${posix.normalize(`/${key}`)}`;
  const { status, body, index } = await api.call({ ...call, path });
  if (status === 200 && body === "" && call.query?.["wait"] === true) {
    onEmpty(index);
    return null;
  }
  if (status === 200 || status === 201) return { ...parse<Result>(body), index };
  const error = parse<ErrorBody>(body);
  const text = `${error.errorCode}: ${error.message} (${error.cause ?? ""}) [${error.index}]`;
  throw failure(V2Exit.serverError, text);
}

async function request(invocation: Invocation, key: string, call: Omit<Call, "path">) {
  return (await send(await Api.open(invocation), key, call))!;
}

function nodeJson(node: Node | undefined): string {
  if (node === undefined) return "null";
  const { key = "", value = "", nodes, expiration, ttl } = node;
  const fields = [
    `"key":${goJsonString(key)}${node.dir === true ? ',"dir":true' : ""}`,
    `"value":${goJsonString(value)}`,
    `"nodes":${nodes === undefined ? "null" : `[${nodes.map(nodeJson).join(",")}]`}`,
    `"createdIndex":${node.createdIndex ?? 0},"modifiedIndex":${node.modifiedIndex ?? 0}`,
    ...(expiration === undefined ? [] : [`"expiration":${goJsonString(expiration)}`]),
    ...(ttl === undefined ? [] : [`"ttl":${ttl}`]),
  ];
  return `{${fields.join(",")}}`;
}

function print({ flags, io }: Invocation, { action, node, prevNode, index }: Result): void {
  const format = flags.text("output");
  const value = `${node.value ?? ""}\n`;
  const previous = prevNode === undefined ? "" : `PrevNode.Value: ${prevNode.value ?? ""}\n`;
  if (format === "json") {
    const nodes = `"node":${nodeJson(node)},"prevNode":${nodeJson(prevNode)}`;
    io.out(`{"action":${goJsonString(action)},${nodes}}\n`);
  } else if (format === "extended") {
    const { key = "", createdIndex = 0, modifiedIndex = 0, ttl = 0 } = node;
    io.out(`Key: ${key}\nCreated-Index: ${createdIndex}\nModified-Index: ${modifiedIndex}\n`);
    io.out(`${previous}TTL: ${ttl}\nIndex: ${index}\n${action === "delete" ? "" : `\n${value}`}`);
  } else io.out(action === "delete" ? previous : value);
}

function command(
  usage: string,
  summary: string,
  flags: readonly FlagSpec[],
  run: (invocation: Invocation) => Promise<void>,
): Command {
  const [name, ...args] = usage.split(" ");
  return {
    name: name!,
    args: args.join(" "),
    argsMax: usage.includes("...") ? Infinity : args.length,
    summary,
    flags,
    async run(invocation) {
      if (!FORMATS.includes(invocation.flags.text("output"))) {
        throw failure(V2Exit.badArgs, `--output must be one of ${FORMATS.join(", ")}`);
      }
      await run(invocation);
      return 0;
    },
  };
}

/** The simple format prints nothing for a directory. */
async function write(invocation: Invocation, call: Omit<Call, "path">): Promise<void> {
  const result = await request(invocation, keyOf(invocation), call);
  const isSilent =
    result.node.dir === true || (call.query?.["dir"] === true && call.method === "PUT");
  if (!isSilent || invocation.flags.text("output") !== "simple") print(invocation, result);
}

async function put(invocation: Invocation, query: Parameters, method = "PUT"): Promise<void> {
  keyOf(invocation);
  const value = query["dir"] === true ? "" : await valueOf(invocation);
  await write(invocation, { method, query, form: { value, ttl: invocation.flags.number("ttl") } });
}

function read(invocation: Invocation, key: string, recursive: boolean): Promise<Result> {
  const { flags } = invocation;
  const query = { recursive, sorted: flags.flag("sort"), quorum: flags.flag("quorum") };
  return request(invocation, key, { method: "GET", query });
}

async function get(invocation: Invocation): Promise<void> {
  const result = await read(invocation, keyOf(invocation), false);
  if (result.node.dir !== true) return print(invocation, result);
  invocation.io.err(`${result.node.key ?? ""}: is a directory\n`);
  throw new ToolError(V2Exit.badArgs, "");
}

async function ls(invocation: Invocation): Promise<void> {
  const { args, flags, io } = invocation;
  const result = await read(invocation, args[0] ?? "/", flags.flag("recursive"));
  if (flags.text("output") !== "simple") return print(invocation, result);
  const lines = ({ key, dir, nodes = [] }: Node): string =>
    `${key}${dir === true && flags.flag("p") ? "/" : ""}\n${nodes.map(lines).join("")}`;
  const { node } = result;
  io.out((node.dir === true ? (node.nodes ?? []) : [node]).map(lines).join(""));
}

/** Calls `handle` with each change until it returns false, or until a signal. */
async function follow(
  invocation: Invocation,
  key: string,
  handle: (result: Result) => boolean | Promise<boolean>,
): Promise<void> {
  const { flags, io } = invocation;
  const api = await Api.open(invocation);
  const after = flags.number("after-index");
  const loop = async (): Promise<void> => {
    for (let waitIndex = after > 0n ? after + 1n : 0n; ;) {
      const query = { wait: true, recursive: flags.flag("recursive"), waitIndex };
      const result = await send(api, key, { method: "GET", query }, (index) => {
        // After a restart of the server, the watch must resume here and not at a later index.
        waitIndex ||= BigInt(index) + 1n;
      });
      if (result === null) await io.sleep(RETRY_MS);
      else if (await handle(result)) waitIndex = BigInt(result.node.modifiedIndex ?? 0) + 1n;
      else return;
    }
  };
  // As in etcdctl, SIGTERM ends the process, so that a script does not take it for an event.
  const signal = io.interruption(["SIGINT"]);
  await Promise.race([loop(), new Promise((end) => signal.addEventListener("abort", end))]);
}

function watch(invocation: Invocation): Promise<void> {
  const { flags, io } = invocation;
  return follow(invocation, keyOf(invocation), (result) => {
    if (result.node.dir === true) return true;
    if (flags.flag("recursive")) io.out(`[${result.action}] ${result.node.key}\n`);
    print(invocation, result);
    return flags.flag("forever");
  });
}

/** Commands run one at a time, so they see the changes in order. */
function execWatch(invocation: Invocation): Promise<void> {
  const { args, flags, io } = invocation;
  if (args.length < 2) throw failure(V2Exit.badArgs, "key and command to exec required");
  // Without a key before `--`, the key comes last.
  const isKeyFirst = (flags.argsBeforeDash ?? 0) > 0;
  const [key, words] = isKeyFirst ? [args[0]!, args.slice(1)] : [args.at(-1)!, args.slice(0, -1)];
  return follow(invocation, key, async ({ action, node }) => {
    if (node.dir === true) {
      io.err(`Ignored dir ${node.key} change\n`);
      return true;
    }
    const { error } = await io.runProgram(words, {
      ETCD_WATCH_ACTION: action,
      ETCD_WATCH_MODIFIED_INDEX: String(node.modifiedIndex),
      ETCD_WATCH_KEY: node.key ?? "",
      ETCD_WATCH_VALUE: node.value ?? "",
    });
    if (/^(exec:|fork\/exec)/.test(error)) throw failure(V2Exit.badArgs, error);
    return true;
  });
}

/** The commands for keys and directories. */
export const KEY_COMMANDS: readonly Command[] = [
  command("get <key>", "Prints the value of a key", [SORT, QUORUM], get),
  command(
    "ls [key]",
    "Lists a directory",
    [SORT, RECURSIVE, flag("p,p", "bool", "end directories with a slash"), QUORUM],
    ls,
  ),
  command(
    "set <key> [value]",
    "Sets a key to a value, or to standard input",
    [
      TTL,
      flag("swap-with-value", "string", "only if the key has this value"),
      flag("swap-with-index", "int", "only if the key was last changed at this index"),
    ],
    (each) => {
      const prevValue = each.flags.text("swap-with-value");
      return put(each, { prevValue, prevIndex: each.flags.number("swap-with-index") });
    },
  ),
  command(
    "mk <key> [value]",
    "Creates a key that does not exist yet",
    [TTL, flag("in-order", "bool", "create the next in-order key in the directory <key>")],
    (each) =>
      each.flags.flag("in-order") ? put(each, {}, "POST") : put(each, { prevExist: "false" }),
  ),
  command("update <key> [value]", "Changes a key that exists", [TTL], (each) =>
    put(each, { prevExist: true }),
  ),
  command("mkdir <key>", "Creates a directory that does not exist yet", [TTL], (each) =>
    put(each, { dir: true, prevExist: "false" }),
  ),
  command("setdir <key>", "Creates a directory, also in place of a key", [TTL], (each) =>
    put(each, { dir: true }),
  ),
  command("updatedir <key>", "Changes the TTL of a directory", [TTL], (each) =>
    put(each, { dir: true, prevExist: true }),
  ),
  command(
    "rm <key>",
    "Removes a key or a directory",
    [
      flag("dir", "bool", "also remove an empty directory"),
      RECURSIVE,
      flag("with-value", "string", "only if the key has this value"),
      flag("with-index", "int", "only if the key was last changed at this index"),
    ],
    (each) => {
      const { flags } = each;
      const compare = {
        prevValue: flags.text("with-value"),
        prevIndex: flags.number("with-index"),
      };
      const query = { ...compare, dir: flags.flag("dir"), recursive: flags.flag("recursive") };
      return write(each, { method: "DELETE", query });
    },
  ),
  command("rmdir <key>", "Removes an empty directory or a key", [], (each) =>
    write(each, { method: "DELETE", query: { dir: true } }),
  ),
  command(
    "watch <key>",
    "Waits for a change of a key",
    [flag("forever,f", "bool", "keep watching after the first change"), AFTER_INDEX, RECURSIVE],
    watch,
  ),
  command(
    "exec-watch <key> -- <command> [args...]",
    "Runs a command after each change of a key",
    [AFTER_INDEX, RECURSIVE],
    execWatch,
  ),
];
