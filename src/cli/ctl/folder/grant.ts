// `skeinctl grant`: a user, its role and its folder. An interrupted run can be repeated.
// A certificate states only a name, so the admin folder's file `granted` lists the used names.

import { existsSync, rmSync } from "node:fs";
import path from "node:path";
import { readTextFile } from "../../../base/node/text-file.ts";
import { quoted } from "../../../base/terminal/shell.ts";
import { compareBytes, lossyText, rawBytes } from "../../../base/text.ts";
import { selectKeys } from "../../../client/keys.ts";
import { rename } from "../../../platform/node/disk/posix.ts";
import { UsageError } from "../../common/flags.ts";
import { DAYS_FLAG, folderOf } from "../../utl/folder/admin-folder.ts";
import { clientFiles } from "../../utl/folder/contents.ts";
import { replaceFiles, writeFolder } from "../../utl/folder/files.ts";
import { checkName, refusal } from "../../utl/folder/member-address.ts";
import { AUTH_GROUP } from "../auth/auth.ts";
import type { Command, Invocation } from "../io.ts";
import { type Admin, withAdmin } from "./admin.ts";

/** What the application may do with the keys below `key`. */
interface Permission {
  readonly type: "read" | "readwrite";
  readonly key: Uint8Array;
  readonly prefix: true;
}

/**
 * Creates what is missing of the user and its role, which is root without a `permission`.
 * @throws ToolError, before any change, if the certificate would allow more than was asked for.
 */
async function createUser(admin: Admin, name: string, permission: Permission | null) {
  const { auth } = admin.client;
  const options = { timeoutMs: admin.session.timeoutMs };
  const role = permission === null ? "root" : name;
  const hasUser = (await auth.userList(options)).users.includes(name);
  if (hasUser && (await auth.userGet(name, options)).roles.some((each) => each !== role)) {
    throw refusal(`the user ${name} already has other roles. Choose another name, or delete it`);
  }
  if (permission !== null) {
    const wanted = selectKeys(permission.key, permission);
    const hasRole = (await auth.roleList(options)).roles.includes(role);
    const granted = hasRole ? (await auth.roleGet(role, options)).permissions : [];
    const isWanted = ({ type, key, rangeEnd }: (typeof granted)[number]): boolean =>
      type === permission.type &&
      compareBytes(key, wanted.key) === 0 &&
      compareBytes(rangeEnd, wanted.rangeEnd) === 0;
    if (!granted.every(isWanted)) {
      throw refusal(`the role ${role} has other permissions. Choose another name, or delete it`);
    }
    if (!hasRole) await auth.roleAdd(role, options);
    await auth.roleGrantPermission(role, permission, options);
  }
  if (!hasUser) await auth.userAdd(name, null, options);
  await auth.userGrantRole(name, role, options);
}

async function grant(admin: Admin, name: string, permission: Permission | null): Promise<string> {
  checkName(name);
  const dir = folderOf(admin.dir, name);
  if (existsSync(dir)) {
    throw refusal(
      `${dir} exists. Choose another name, or change what ${name} may do with skeinctl role`,
    );
  }
  const record = path.join(admin.dir, "granted");
  const granted = existsSync(record) ? readTextFile(record).split(/\r?\n/u).filter(Boolean) : [];
  if (granted.includes(name)) {
    throw refusal(
      `${name} already has a certificate, which would get this access too. Choose another name, ` +
        `such as ${name}2. To end the old certificate's access, run: skeinctl user delete ${name}`,
    );
  }
  if (!(await admin.client.auth.status({ timeoutMs: admin.session.timeoutMs })).enabled) {
    throw refusal(
      "authentication is off, so any certificate has full access. First run: skeinctl auth enable",
    );
  }
  const endpoints = readTextFile(path.join(admin.dir, "endpoints"));
  // The files come first, so that a full disk leaves the cluster as it was.
  const draft = folderOf(admin.dir, `.${name}.part`);
  rmSync(draft, { recursive: true, force: true });
  writeFolder(draft, await clientFiles(admin.cas, name, endpoints, admin.days));
  try {
    await createUser(admin, name, permission);
    replaceFiles({ [record]: `${[...granted, name].join("\n")}\n` });
    rename(draft, dir);
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return `Wrote ${quoted(dir)}. Copy it to the application, and name it in ETCDCTL_FOLDER.
For etcdctl, source its env.sh.\n`;
}

function run(invocation: Invocation): Promise<number> {
  const { args, flags } = invocation;
  const [name, prefix] = args;
  const isRoot = flags.flag("root");
  const type = flags.flag("read-only") ? "read" : "readwrite";
  if (name === undefined || isRoot === (prefix !== undefined) || (isRoot && type === "read")) {
    throw new UsageError("give a name, and either a prefix or only --root");
  }
  const permission: Permission | null =
    prefix === undefined ? null : { type, key: rawBytes(prefix), prefix: true };
  return withAdmin(invocation, (admin) => grant(admin, lossyText(name), permission));
}

/** The command `grant`. */
export const GRANT: Command = {
  name: "grant",
  args: "<name> [prefix]",
  summary: "Gives an application access to a prefix, and writes its folder; needs --folder",
  group: AUTH_GROUP,
  flags: [
    { name: "read-only", type: "bool", fallback: "false", usage: "allow no writes" },
    { name: "root", type: "bool", fallback: "false", usage: "allow everything, as for Kubernetes" },
    DAYS_FLAG,
  ],
  argsMax: 2,
  run,
};
