// `skeinctl member provision`: adds or replaces a member, in four steps.
//
// 1. Write a draft of the new folder, so that a full disk leaves the cluster as it was.
// 2. Remove the old member.
// 3. Add a learner.
// 4. Complete the draft with the cluster's member list, and give it its name.
//
// A repeated run skips the steps that the member list shows as done. If the old member is not in
// that list, only the draft tells an interrupted run from a mistyped name.

import { existsSync, rmSync } from "node:fs";
import path from "node:path";
import { addressOf } from "../../../base/address.ts";
import { readTextFile } from "../../../base/node/text-file.ts";
import { quoted } from "../../../base/terminal/shell.ts";
import { lossyText } from "../../../base/text.ts";
import { Client, EtcdError, type MemberListResult } from "../../../client/index.ts";
import { rename } from "../../../platform/node/disk/posix.ts";
import { DAYS_FLAG, folderOf, foldersWith } from "../../utl/folder/admin-folder.ts";
import { endpointsText, memberConfig, memberFiles } from "../../utl/folder/contents.ts";
import { replaceFiles, writeFolder } from "../../utl/folder/files.ts";
import {
  checkNetworks,
  httpsUrl,
  isName,
  type MemberAddress,
  parseMember,
  refusal,
} from "../../utl/folder/member-address.ts";
import { errorText } from "../command/session.ts";
import type { Command, Invocation, Io } from "../io.ts";
import { findMember } from "../member/names.ts";
import { type Admin, withAdmin } from "./admin.ts";

type Member = MemberListResult["members"][number];

/** The new learner, and the member list that includes it. */
interface Added {
  readonly member: Member;
  readonly members: readonly Member[];
}

/** The cluster accepts a change only if its voters have been connected for five seconds. */
const UNHEALTHY_RETRIES = 16;
const RETRY_MS = 500;

/** The answers after which a change of members has certainly not been made. */
const REFUSALS: ReadonlySet<string> = new Set([
  "Unhealthy",
  "TooManyLearners",
  "MemberNotEnoughStarted",
  "PeerURLExist",
  "PermissionDenied",
]);

/** A member has no name before its first start, as after a mistyped address. */
function unstartedHint(members: readonly Member[]): string {
  const member = members.find(({ name }) => name === "");
  if (member === undefined) return "";
  const finding = `The member at ${member.peerURLs.join()} has never started`;
  return `. ${finding}. To replace it, give --replace ${member.id.toString(16)}`;
}

/** Repeats a change that is refused with "Unhealthy", or with the code `passing`. */
async function whenHealthy<T>(io: Io, change: () => Promise<T>, passing?: string): Promise<T> {
  for (let retries = 0; ; retries++) {
    try {
      return await change();
    } catch (error) {
      const mayPass = error instanceof EtcdError && ["Unhealthy", passing].includes(error.code);
      if (!mayPass || retries === UNHEALTHY_RETRIES) throw error;
      await io.sleep(RETRY_MS);
    }
  }
}

/** A repeated command must not remove the new member, which may have the old one's name. */
async function refuseRunning({ session }: Admin, { id, name, clientURLs }: Member): Promise<void> {
  if (clientURLs.length === 0) return;
  await using client = new Client({ ...session.clientOptions, endpoints: clientURLs });
  const timeoutMs = session.timeoutMs / 2;
  const status = await client.maintenance.status({ timeoutMs }).catch((error: unknown) => {
    if (!(error instanceof EtcdError)) throw error;
  });
  if (status?.header.memberId === id) throw refusal(`${name} is running. To replace it, stop it`);
}

/** @throws ToolError if the new member does not fit in with the members that stay. */
function checkFit({ name, host, clientPort, peerPort }: MemberAddress, others: readonly Member[]) {
  const urls = [httpsUrl(host, clientPort), httpsUrl(host, peerPort)];
  for (const other of others) {
    const taken = [...other.clientURLs, ...other.peerURLs].find((url) => urls.includes(url));
    if (taken === undefined && other.name.toLowerCase() !== name.toLowerCase()) continue;
    const label = other.name || other.id.toString(16);
    const what = taken === undefined ? "this name" : `the address ${taken}`;
    throw refusal(`the member ${label} has ${what}. If it is dead, add --replace ${label}`);
  }
  const addresses = others.flatMap(({ peerURLs }) => peerURLs.map(addressOf));
  checkNetworks([host, ...addresses.flatMap((each) => (each?.kind === "tcp" ? each.host : []))]);
}

/** An old member's folder may have edited settings, or data. No member's name has a `~`. */
function setAside(dir: string): void {
  if (existsSync(path.join(dir, "skein.yml"))) rename(dir, `${dir}~${Date.now()}`);
}

/** Step 4. */
function finishFolder(admin: Admin, draft: string, address: MemberAddress, added: Added): void {
  const { member: learner, members } = added;
  const dir = folderOf(admin.dir, address.name);
  const peers = members.flatMap(({ id, name, peerURLs }) => {
    const label = id === learner.id ? address.name : name || id.toString(16);
    return peerURLs.map((url) => `${label}=${url}`);
  });
  const idLine = `# This folder was written for the member id ${learner.id.toString(16)}.\n`;
  const config = memberConfig(address, {
    "initial-cluster": peers.join(","),
    "initial-cluster-state": "existing",
    "learner-auto-promote": true,
  });
  replaceFiles({ [path.join(draft, "skein.yml")]: config + idLine });
  const urls = members.flatMap(({ clientURLs }) => clientURLs);
  updateEndpoints(admin, [...urls, httpsUrl(address.host, address.clientPort)].sort());
  const file = path.join(dir, "skein.yml");
  if (existsSync(file) && readTextFile(file).includes(idLine)) {
    return rmSync(draft, { recursive: true });
  }
  setAside(dir);
  rename(draft, dir);
}

/** Changes the endpoints of the admin folder, and of each client's folder that has the same. */
function updateEndpoints({ dir }: Admin, urls: readonly string[]): void {
  const own = path.join(dir, "endpoints");
  const files = foldersWith(dir, "endpoints")
    .map((name) => path.join(folderOf(dir, name), "endpoints"))
    .filter((file) => file !== own && readTextFile(file) === readTextFile(own));
  replaceFiles(Object.fromEntries([...files, own].map((file) => [file, endpointsText(urls)])));
}

async function provision(admin: Admin, { args, flags, io }: Invocation): Promise<string> {
  const address = parseMember(lossyText(args[0]!));
  const { name, host, peerPort } = address;
  const dir = folderOf(admin.dir, name);
  if (existsSync(dir) && !existsSync(path.join(dir, "skein.yml"))) {
    throw refusal(`${dir} exists, and is no member's folder. Choose another name`);
  }
  const { cluster } = admin.client;
  const options = { timeoutMs: admin.session.timeoutMs };
  const { members } = await cluster.memberList(options);
  const peerUrl = httpsUrl(host, peerPort);
  const replaced = flags.text("replace");
  const oldId = findMember(members, replaced);
  const old = members.find(({ id }) => id === oldId);
  const staying = members.filter((each) => each !== old);
  // A member has no name until it starts.
  const pending = staying.find(
    (each) => each.isLearner && each.name === "" && each.peerURLs.join() === peerUrl,
  );
  const draft = folderOf(admin.dir, `.${name}.${Buffer.from(replaced).toString("hex")}.part`);
  const isResumed = existsSync(draft);
  if (replaced !== "" && old === undefined && pending === undefined && !isResumed) {
    throw refusal(
      `the cluster has no member ${lossyText(replaced)}. Check skeinctl member list. ` +
        `If it is already removed, leave out --replace${unstartedHint(members)}`,
    );
  }
  checkFit(
    address,
    staying.filter((each) => each !== pending),
  );
  if (old !== undefined) await refuseRunning(admin, old);
  rmSync(draft, { recursive: true, force: true });
  writeFolder(draft, await memberFiles(admin.cas, address, admin.days));
  let hasChanged = isResumed;
  try {
    if (old !== undefined) {
      await whenHealthy(io, () => cluster.memberRemove(old.id, options));
      hasChanged = true;
      io.out(`Removed the member ${old.id.toString(16)}.\n`);
      // Its certificates must not be renewed with the others.
      if (isName(old.name)) setAside(folderOf(admin.dir, old.name));
    }
    const add = (): Promise<Added> => cluster.memberAdd([peerUrl], { ...options, isLearner: true });
    // An id is made of the address and the current second, so it can be one that was just removed.
    const added =
      pending === undefined
        ? await whenHealthy(io, add, "MemberNotFound")
        : { member: pending, members: staying };
    finishFolder(admin, draft, address, added);
  } catch (error) {
    const isRefused = error instanceof EtcdError && REFUSALS.has(error.code);
    if (hasChanged || !isRefused) {
      io.err("The change is not complete. Remove the cause, and repeat this command.\n");
      throw error;
    }
    rmSync(draft, { recursive: true });
    const remedy = "Nothing has changed. If a member is dead, name it in --replace";
    throw refusal(`${errorText(error)}. ${remedy}${unstartedHint(staying)}`);
  }
  return `Added ${name} as a learner. It becomes a voter when it has caught up.
Copy ${quoted(dir)} to ${host}, and start the member there: sudo sh ${name}/install.sh
If the address is new, also copy the file "endpoints" to the applications and the backup.\n`;
}

/** The command `member provision`. */
export const PROVISION: Command = {
  name: "provision",
  args: "<name>=<host>[:<client port>[:<peer port>]]",
  summary: "Adds or replaces a member, and writes its folder; needs --folder",
  flags: [
    { name: "replace", type: "string", fallback: "", usage: "dead member to remove: name or id" },
    DAYS_FLAG,
  ],
  argCount: 1,
  run: (invocation) => withAdmin(invocation, (admin) => provision(admin, invocation)),
};
