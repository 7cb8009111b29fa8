// `skeinutl renew`. The keys stay, so one file changes for each certificate: no copy can leave a
// key without its certificate, and nothing secret has to travel.

import { existsSync } from "node:fs";
import path from "node:path";
import { readTextFile } from "../../../base/node/text-file.ts";
import { Exit } from "../../../base/terminal/exit.ts";
import { renewCertificate } from "../../../platform/node/tls/generate.ts";
import { UsageError } from "../../common/flags.ts";
import type { Command, Invocation } from "../invocation.ts";
import { DAYS_FLAG, daysOf, folderOf, foldersWith, readAuthorities } from "./admin-folder.ts";
import { peerHostsOf } from "./contents.ts";
import { replaceFiles } from "./files.ts";
import { parseMember, refusal } from "./member-address.ts";

/** The certificates that a folder can have, and their CAs. */
const LEAVES = [
  ["tls/server.crt", "client"],
  ["tls/peer.crt", "peer"],
  ["client.crt", "client"],
] as const;

/** The folder that `NAME` or `NAME=HOST` selects, and the new addresses for each of its files. */
function parseSelection(text?: string): { only?: string; hosts?: Record<string, string[]> } {
  if (text === undefined) return {};
  if (!text.includes("=")) return { only: text };
  const { name, host } = parseMember(text);
  if (/:\d+$/u.test(text)) throw refusal("certificates have no ports. Write NAME=HOST");
  return { only: name, hosts: { "tls/server.crt": [host], "tls/peer.crt": peerHostsOf(host) } };
}

async function run({ args, flags, world }: Invocation): Promise<number> {
  const [dir, selection] = args;
  if (dir === undefined) throw new UsageError("name the folder that skeinutl init wrote");
  const { only, hosts } = parseSelection(selection);
  const adminDir = existsSync(path.join(dir, "admin")) ? path.join(dir, "admin") : dir;
  const days = daysOf(flags);
  const cas = await readAuthorities(adminDir);
  const renewed: Record<string, string> = {};
  const lines: string[] = [];
  for (const [leaf, role] of LEAVES) {
    if (hosts !== undefined && !(leaf in hosts)) continue;
    for (const name of foldersWith(adminDir, leaf)) {
      if (only !== undefined && name !== only) continue;
      const file = path.join(folderOf(adminDir, name), leaf);
      try {
        const old = readTextFile(file);
        const { cert, notAfter } = await renewCertificate(old, cas[role], days, hosts?.[leaf]);
        renewed[file] = cert;
        const limit = notAfter < cas[role].certificate.notAfter ? "" : ", when its CA expires";
        lines.push(`${file} is valid until ${notAfter.toISOString().slice(0, 10)}${limit}\n`);
      } catch (error) {
        throw refusal(`cannot renew ${file}: ${(error as Error).message}. Nothing was changed`);
      }
    }
  }
  if (lines.length === 0) {
    const folder = folderOf(adminDir, only ?? ".");
    const what = hosts === undefined ? "certificates" : "certificates of a member";
    throw refusal(`${folder} has no ${what}. Check the name, or copy it back from its host`);
  }
  replaceFiles(renewed);
  world.out(`${lines.sort().join("")}Copy these files to their hosts. No restart is needed.\n`);
  return Exit.ok;
}

/** The command `renew`. */
export const RENEW: Command = {
  name: "renew",
  args: "<folder> [name[=new host]]",
  summary: "Renews the certificates in a folder of init, or those of one member or application",
  flags: [DAYS_FLAG],
  argsMax: 2,
  run,
};
