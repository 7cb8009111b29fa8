// The admin folder of a cluster: its two CAs, and the folders next to it that they have signed.

import { existsSync, readdirSync } from "node:fs";
import path from "node:path";
import { wallMs } from "../../../base/node/real-time.ts";
import { readTextFile } from "../../../base/node/text-file.ts";
import { type Issued, loadIssued } from "../../../platform/node/tls/generate.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import { isName, refusal } from "./member-address.ts";

/** Five years. */
export const DAYS_FLAG: FlagSpec = {
  name: "days",
  type: "int",
  fallback: "1826",
  usage: "how long the certificates are valid, at most as long as their CA",
};

/** The value of a flag such as `--days`. @throws ToolError */
export function daysOf(flags: FlagSet, name = DAYS_FLAG.name): number {
  const days = Number(flags.number(name));
  if (days < 1) throw refusal(`--${name} must be at least 1`);
  return days;
}

/** The CAs of the client port and of the peer port. */
export interface Authorities {
  readonly client: Issued;
  readonly peer: Issued;
}

/** Reads both CAs. @throws ToolError if one is missing, damaged or expired. */
export async function readAuthorities(adminDir: string): Promise<Authorities> {
  const read = async (name: string): Promise<Issued> => {
    const stem = path.join(adminDir, name);
    let issued: Issued;
    try {
      issued = await loadIssued(readTextFile(`${stem}.crt`), readTextFile(`${stem}.key`));
    } catch (error) {
      throw refusal(
        `cannot use the CA in ${stem}.crt and ${name}.key: ${(error as Error).message}. This ` +
          "command needs the admin folder that skeinutl init wrote, with the keys of both CAs",
      );
    }
    if (issued.certificate.notAfter.getTime() > wallMs()) return issued;
    throw refusal(`the CA ${stem}.crt has expired. Replace it on all members and clients`);
  };
  return { client: await read("ca"), peer: await read("peer-ca") };
}

/** The folder of a member or an application, which is next to the admin folder. */
export function folderOf(adminDir: string, name: string): string {
  return path.join(adminDir, "..", name);
}

/** The names of the folders next to the admin folder, itself included, that contain `file`. */
export function foldersWith(adminDir: string, file: string): string[] {
  return readdirSync(folderOf(adminDir, "."))
    .filter((name) => isName(name) && existsSync(path.join(folderOf(adminDir, name), file)))
    .sort();
}
