import { byteText, rawBytes, toByteString } from "../../../base/text.ts";
import { PERMISSION_TYPES, prefixEnd } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { emptyText } from "../../common/empty-arguments.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { nameText } from "../../common/credentials.ts";
import type { Command, Invocation } from "../io.ts";
import { keysText, rangeText } from "./auth-print.ts";
import { AUTH_GROUP, requireArgs, withAuth } from "./auth.ts";
import { withSettings } from "../maintenance/feature.ts";

const RANGE_FLAGS: readonly FlagSpec[] = [
  { name: "prefix", type: "bool", fallback: "false", usage: "all keys that begin with the key" },
  { name: "from-key", type: "bool", fallback: "false", usage: "all keys from the key on" },
];

function roleName(invocation: Invocation, command: string): string {
  requireArgs(invocation, 1, `role ${command} command requires role name as its argument`);
  return invocation.args[0]!;
}

/** The range of a permission. Like etcdctl, sends an empty key as `\0`. */
function rangeOf(
  key: string,
  end: string | undefined,
  flags: FlagSet,
): { key: Uint8Array; rangeEnd: Uint8Array } {
  const [flag, second] = ["prefix", "from-key"].filter((name) => flags.flag(name));
  const start = rawBytes(key === "" ? "\0" : key);
  if (end !== undefined) {
    // etcdctl drops the end, and with --prefix then grants every key.
    if (key === "") throw new ToolError(Exit.badArgs, emptyText("the first key of the range"));
    if (flag === undefined) return { key: start, rangeEnd: rawBytes(end) };
    throw new ToolError(Exit.badArgs, `unexpected endkey argument with --${flag} flag`);
  }
  if (second !== undefined) {
    throw new ToolError(Exit.badArgs, "--from-key and --prefix flags are mutually exclusive");
  }
  if (flag === "prefix") return { key: start, rangeEnd: prefixEnd(rawBytes(key)) };
  return { key: start, rangeEnd: rawBytes(flag === "from-key" ? "\0" : "") };
}

function runAdd(invocation: Invocation): Promise<number> {
  const name = roleName(invocation, "add");
  return withAuth(invocation, async (auth, print) => {
    print.changed(await auth.roleAdd(nameText(name)), `Role ${name} created`);
  });
}

function runDelete(invocation: Invocation): Promise<number> {
  const name = roleName(invocation, "delete");
  return withAuth(invocation, async (auth, print) => {
    print.changed(await auth.roleDelete(nameText(name)), `Role ${name} deleted`);
  });
}

function runGet(invocation: Invocation): Promise<number> {
  const name = roleName(invocation, "get");
  return withAuth(invocation, async (auth, print) => {
    print.role(name, await auth.roleGet(nameText(name)));
  });
}

function runList(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "role list command requires no arguments");
  return withAuth(invocation, async (auth, print) => print.roles(await auth.roleList()));
}

function runGrant(invocation: Invocation): Promise<number> {
  const [name = "", typeName = "", key, end] = invocation.args;
  if (key === undefined) {
    const needed = "role name, permission type, and key [endkey]";
    throw new ToolError(Exit.badArgs, `role grant command requires ${needed} as its argument`);
  }
  const type = PERMISSION_TYPES.find((each) => each === typeName.toLowerCase());
  if (type === undefined) throw new ToolError(Exit.badArgs, `invalid permission type: ${typeName}`);
  const range = rangeOf(key, end, invocation.flags);
  return withAuth(invocation, async (auth, print) => {
    const result = await auth.roleGrantPermission(nameText(name), { type, ...range });
    print.changed(result, `Role ${name} updated`);
  });
}

function runRevoke(invocation: Invocation): Promise<number> {
  const [name = "", key, end] = invocation.args;
  if (key === undefined) {
    const needed = "role name and key [endkey] as its argument";
    throw new ToolError(Exit.badArgs, `role revoke-permission command requires ${needed}`);
  }
  const range = rangeOf(key, end, invocation.flags);
  const rangeEnd = byteText(range.rangeEnd);
  const subject = rangeEnd === "" ? `key ${key}` : `range ${rangeText(key, rangeEnd)}`;
  return withAuth(invocation, async (auth, print) => {
    const result = await auth.roleRevokePermission(nameText(name), range);
    print.changed(result, `Permission of ${subject} is revoked from role ${name}`);
  });
}

function runDenial(invocation: Invocation, verb: "deny" | "allow"): Promise<number> {
  const [name = "", key, end, extra] = invocation.args;
  if (key === undefined || extra !== undefined) {
    const needed = "role name and key [endkey] as its argument";
    throw new ToolError(Exit.badArgs, `role ${verb}-delete command requires ${needed}`);
  }
  const range = rangeOf(key, end, invocation.flags);
  return withSettings(invocation, async (settings, timeout) => {
    if (verb === "deny") await settings.roleDenyDelete(nameText(name), range, timeout);
    else await settings.roleAllowDelete(nameText(name), range, timeout);
    return { text: `Role ${name} updated` };
  });
}

function runListDenials(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "role list-denials command requires no arguments");
  return withSettings(invocation, async (settings, timeout) => {
    const { deleteDenials } = await settings.get(timeout);
    const rows = deleteDenials.map((denial) => [toByteString(denial.role), keysText(denial)]);
    const denials = deleteDenials.map(({ role, key, rangeEnd }) => ({
      role,
      key: Buffer.from(key).toString("base64"),
      range_end: Buffer.from(rangeEnd).toString("base64"),
    }));
    return { text: { header: ["ROLE", "KEYS"], rows }, json: { denials } };
  });
}

/** The `role` commands. */
export const ROLE: Command = {
  name: "role",
  summary: "Commands about roles",
  group: AUTH_GROUP,
  children: [
    { name: "add", args: "<role>", summary: "Creates a role", run: runAdd },
    {
      name: "allow-delete",
      isExtension: true,
      args: "<role> <key> [range_end]",
      summary: "Removes the delete denial for exactly this key or range (Skein only)",
      flags: RANGE_FLAGS,
      run: (invocation) => runDenial(invocation, "allow"),
    },
    { name: "delete", args: "<role>", summary: "Removes a role", run: runDelete },
    {
      name: "deny-delete",
      isExtension: true,
      args: "<role> <key> [range_end]",
      summary: "Forbids a role's users to delete a key or range (Skein only)",
      flags: RANGE_FLAGS,
      run: (invocation) => runDenial(invocation, "deny"),
    },
    { name: "get", args: "<role>", summary: "Shows a role's permissions", run: runGet },
    {
      name: "grant-permission",
      args: "<role> <read|write|readwrite> <key> [range_end]",
      summary: "Gives a role access to a key or range",
      examples: ["skeinctl role grant-permission app readwrite app/ --prefix"],
      flags: RANGE_FLAGS,
      argsMax: 4,
      run: runGrant,
    },
    { name: "list", summary: "Shows all roles", run: runList },
    {
      name: "list-denials",
      isExtension: true,
      summary: "Shows all delete denials (Skein only)",
      run: runListDenials,
    },
    {
      name: "revoke-permission",
      args: "<role> <key> [range_end]",
      summary: "Removes a role's permission for exactly this key or range",
      flags: RANGE_FLAGS,
      argsMax: 3,
      run: runRevoke,
    },
  ],
};
