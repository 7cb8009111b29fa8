// What the folders of a member, a client and the backup contain. The templates are in deploy.
//
// Invariant: a certificate serves one purpose. A client's has no address and cannot serve, a
// server's cannot log in, and only the members' own CA is trusted on the peer port.

import { isHostName } from "../../../base/address.ts";
import { assert } from "../../../base/assert.ts";
import { readAsset } from "../../../platform/node/assets.ts";
import { issueCertificate } from "../../../platform/node/tls/generate.ts";
import type { Authorities } from "./admin-folder.ts";
import type { Files } from "./files.ts";
import { httpsUrl, type MemberAddress, refusal } from "./member-address.ts";

/** A value of skein.yml. */
type Setting = string | boolean;

function template(name: string): string {
  const bytes = readAsset(`deploy/${name}`);
  assert(bytes !== undefined, `the package has deploy/${name}`);
  return String(bytes).replaceAll("\r\n", "\n");
}

/** A unit of deploy, with `lines` in place of the first match of `pattern`. */
function unit(name: string, pattern: RegExp, lines: string): string {
  const text = template(name);
  assert(pattern.test(text), `${name} has the settings that a folder replaces`);
  return text.replace(pattern, () => lines);
}

/** The text of the file `endpoints`. */
export function endpointsText(urls: readonly string[]): string {
  return urls.map((url) => `${url}\n`).join("");
}

/** The folder with which a client connects as `user`. `endpoints` is the text of that file. */
export async function clientFiles(
  { client: ca }: Authorities,
  user: string,
  endpoints: string,
  days: number,
): Promise<Files> {
  const own = await issueCertificate({ commonName: user, days, usages: ["clientAuth"] }, ca);
  return {
    "ca.crt": ca.cert,
    "client.crt": own.cert,
    "client.key": own.key,
    endpoints,
    "env.sh": template("folder/env.sh"),
  };
}

/** What the backup's folder has besides a client's files. @throws ToolError for a wrong target. */
export function backupFiles(target: string): Files {
  // systemd gives these characters a meaning.
  if (!/^(?:\/|s3:\/\/)[^"'`$%\\\p{Cc}]+$/u.test(target)) {
    throw refusal(
      "--backup-to must be s3://BUCKET/PREFIX or an absolute path on the backup's host, " +
        "without quotes, backslashes, $ or %",
    );
  }
  const lines = [
    "Environment=ETCDCTL_FOLDER=/etc/skein-backup",
    "EnvironmentFile=/etc/skein-backup/backup.env",
    ...(target.startsWith("/") ? [`ReadWritePaths="${target}"`] : []),
  ];
  return {
    "backup.env":
      `# The settings of skein-backup.service. For S3, add the AWS_ variables.\n` +
      `BACKUP_TO="${target}"\nBACKUP_FLAGS=\n`,
    "skein-backup.service": unit("skein-backup.service", /^EnvironmentFile=.*/mu, lines.join("\n")),
    "install.sh": template("folder/install.sh"),
  };
}

/** The addresses in a peer certificate. Any loopback connection can come from 127.0.0.1. */
export function peerHostsOf(host: string): string[] {
  return host.startsWith("127.") ? [...new Set([host, "127.0.0.1"])] : [host];
}

/** A member's folder, except for skein.yml. */
export async function memberFiles(
  cas: Authorities,
  { name, host }: MemberAddress,
  days: number,
): Promise<Files> {
  const commonName = `member ${name}`;
  const hosts = [host];
  const server = await issueCertificate(
    { commonName, hosts, days, usages: ["serverAuth"] },
    cas.client,
  );
  const peer = await issueCertificate({ commonName, hosts: peerHostsOf(host), days }, cas.peer);
  const settings = /^Environment=ETCD_DATA_DIR=.*?^Environment=ETCD_AUTO_COMPACTION[^\n]*/msu;
  return {
    "tls/ca.crt": cas.client.cert,
    "tls/server.crt": server.cert,
    "tls/server.key": server.key,
    "tls/peer-ca.crt": cas.peer.cert,
    "tls/peer.crt": peer.cert,
    "tls/peer.key": peer.key,
    "skein.service": unit(
      "skein.service",
      settings,
      "Environment=ETCD_CONFIG_FILE=/etc/skein/skein.yml",
    ),
    "install.sh": template("folder/install.sh"),
  };
}

/** The text of skein.yml. `bootstrap` has the settings with which the member finds its cluster. */
export function memberConfig(
  { name, host, clientPort, peerPort }: MemberAddress,
  bootstrap: Readonly<Record<string, Setting>>,
): string {
  // A listener needs an IP address. This wildcard includes IPv6.
  const listenHost = isHostName(host) && host !== "localhost" ? "0.0.0.0" : host;
  const values: Readonly<Record<string, string>> = {
    name,
    host,
    listenClientUrl: httpsUrl(listenHost, clientPort),
    listenPeerUrl: httpsUrl(listenHost, peerPort),
    clientUrl: httpsUrl(host, clientPort),
    peerUrl: httpsUrl(host, peerPort),
  };
  // JSON is YAML, and its quotes keep a name such as `no` or `1e3` a string.
  const text = template("folder/skein.yml").replaceAll(/\$(\w+)/gu, (_, key: string) =>
    JSON.stringify(values[key]),
  );
  const lines = Object.entries(bootstrap).map(([key, each]) => `${key}: ${JSON.stringify(each)}\n`);
  return text + lines.join("");
}
