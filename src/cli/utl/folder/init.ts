// `skeinutl init`: decides everything that must be equal on all hosts, and writes their folders.

import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import path from "node:path";
import { Exit } from "../../../base/terminal/exit.ts";
import { quoted } from "../../../base/terminal/shell.ts";
import { withDiskErrors } from "../../../platform/node/disk/posix.ts";
import { issueCertificate } from "../../../platform/node/tls/generate.ts";
import { UsageError } from "../../common/flags.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { type Authorities, DAYS_FLAG, daysOf } from "./admin-folder.ts";
import { backupFiles, clientFiles, endpointsText, memberConfig, memberFiles } from "./contents.ts";
import { type Files, writeFolder } from "./files.ts";
import { checkMembers, httpsUrl, parseMember, refusal } from "./member-address.ts";

/** The doctor recognizes a cluster folder by these names. `id` tells the CAs of clusters apart. */
async function newAuthorities(id: string, days: number): Promise<Authorities> {
  const issue = (role: string) =>
    issueCertificate({ commonName: `Skein ${role} CA ${id}`, days, isAuthority: true });
  return { client: await issue("client"), peer: await issue("peer") };
}

/** Writes all folders, or none. @throws ToolError, DiskError */
function writeFolders(dir: string, folders: ReadonlyMap<string, Files>): void {
  if (existsSync(dir) && withDiskErrors("open", dir, () => readdirSync(dir)).length > 0) {
    throw refusal(`${dir} is not empty, and may have the keys of a cluster. Name a new folder`);
  }
  const top = withDiskErrors("mkdir", dir, () => mkdirSync(dir, { recursive: true, mode: 0o700 }));
  const created = top === undefined ? [] : [top];
  try {
    for (const [name, files] of folders) {
      writeFolder(path.join(dir, name), files);
      created.push(path.join(dir, name));
    }
  } catch (error) {
    for (const each of created) rmSync(each, { recursive: true, force: true });
    throw error;
  }
}

function nextSteps(dir: string, name: string, hasBackup: boolean): string {
  const at = (...names: string[]): string => quoted(path.join(dir, ...names));
  const backup = `3. Copy ${at("backup")} to another host, and run its install.sh there.\n`;
  return `Wrote ${at()}. Keep ${at("admin")} secret and safe: it has the keys of the CAs.

1. Copy each member's folder to its host, and start the member there:
     sudo sh ${name}/install.sh            (with systemd)
     skein --config-file ${name}/skein.yml (without)
2. On this machine, check the cluster and turn authentication on:
     export ETCDCTL_FOLDER=${quoted(path.resolve(dir, "admin"))}
     skeinctl endpoint health
     skeinctl auth enable
${hasBackup ? backup : ""}`;
}

async function run({ args, flags, world }: Invocation): Promise<number> {
  const [dir, ...given] = args;
  if (dir === undefined || given.length === 0 || path.basename(dir).includes("=")) {
    throw new UsageError("name a new folder first, and then each member as NAME=HOST");
  }
  const members = given.map(parseMember);
  checkMembers(members);
  const days = daysOf(flags);
  const backup = flags.changed("backup-to") ? backupFiles(textFlag(flags, "backup-to")) : null;
  const token = randomUUID();
  const cas = await newAuthorities(token.slice(0, 8), daysOf(flags, "ca-days"));
  const peers = members.map(({ name, host, peerPort }) => `${name}=${httpsUrl(host, peerPort)}`);
  const bootstrap = { "initial-cluster": peers.join(","), "initial-cluster-token": token };
  const folders = new Map<string, Files>();
  for (const member of members) {
    const files = await memberFiles(cas, member, days);
    folders.set(member.name, { ...files, "skein.yml": memberConfig(member, bootstrap) });
  }
  const endpoints = endpointsText(members.map((each) => httpsUrl(each.host, each.clientPort)));
  // A backup needs the root role. As the user root, it cannot be locked out by `auth enable`.
  const asRoot = (): Promise<Files> => clientFiles(cas, "root", endpoints, days);
  if (backup !== null) folders.set("backup", { ...(await asRoot()), ...backup });
  folders.set("admin", {
    ...(await asRoot()),
    "ca.key": cas.client.key,
    "peer-ca.crt": cas.peer.cert,
    "peer-ca.key": cas.peer.key,
  });
  writeFolders(dir, folders);
  world.out(nextSteps(dir, members[0]!.name, backup !== null));
  return Exit.ok;
}

/** The command `init`. */
export const INIT: Command = {
  name: "init",
  args: "<folder> <name>=<host>[:<client port>[:<peer port>]]...",
  summary: "Writes the certificates and settings of a new cluster, in a folder for each host",
  flags: [
    {
      name: "backup-to",
      type: "string",
      fallback: "",
      usage: "also write a folder for skein backup, to this directory or s3://BUCKET/PREFIX",
    },
    DAYS_FLAG,
    { name: "ca-days", type: "int", fallback: "3653", usage: "how long the CAs are valid" },
  ],
  run,
};
