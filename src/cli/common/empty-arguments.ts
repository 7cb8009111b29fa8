// An empty argument usually comes from an unset variable. As a default, it would select the local
// cluster, the working directory or no encryption. So the parser refuses every empty value, except
// those in this file. An element of a list is never empty.

/** Stands for the arguments of a command that are not flags. */
export const POSITIONALS = "<arguments>";

/** Flags that name no address, file, key or target in any command. */
const SETTINGS = `
  user password username auth-jwt-token dest-user dest-password new-user-password default-user
  dns-user super-user write-out consistency order sort-by lease load separator controllers
  target-version initial-cluster-token log-level dialect cors host-whitelist four-letter-words
  node-meta max-tree-bytes`;

const DISCOVERY = "discovery-srv discovery-srv-name";
/** etcdutl takes the empty values as its defaults. */
const RESTORE = "data-dir wal-dir name";

/** Further exceptions for a command and its subcommands. */
const BY_COMMAND: readonly (readonly [commands: RegExp, names: string])[] = [
  // `certificates` refuses the three files with etcdctl's text. Endpoints may come from DNS.
  [/^skeinctl/u, `cert key cacert endpoints ${DISCOVERY}`],
  // The arguments are keys, values, names that the cluster checks, or those of another program.
  [/^skeinctl (get|put|del|watch|diff|export|changes|history|tree|undo|lock|elect)$/u, POSITIONALS],
  [/^skeinctl (role|user|migrate plan)\b/u, POSITIONALS],
  // These refuse or ignore an empty argument by themselves, with etcdctl's text and exit code.
  [/^skeinctl (member (add|remove|update|promote)|move-leader|compaction|txn)$/u, POSITIONALS],
  [/^skeinctl (lease|alarm|downgrade|endpoint|defrag)\b/u, POSITIONALS],
  // etcd's programs give these a meaning.
  [/^skeinctl make-mirror/u, "prefix dest-prefix"],
  [/^skeinctl check/u, "prefix"],
  [/^skein(ctl|utl) snapshot restore/u, RESTORE],
  [/^skein (gateway|grpc-proxy)/u, `endpoints trusted-ca-file ${DISCOVERY}`],
  [
    /^skein grpc-proxy/u,
    `cert key cacert cert-file key-file client-crl-file data-dir metrics-addr namespace
    advertise-client-url resolver-prefix experimental-leasing-prefix listen-cipher-suites
    tls-min-version tls-max-version`,
  ],
  // The empty value is not the default: it turns something off, or is the root of all keys.
  [/^skein backup/u, "status-key"],
  [/^skein consul/u, "dns-addr registry-prefix"],
  [/^skein confd/u, "prefix endpoints"],
];

/** The flags of a command such as `skeinctl get` that may be empty, and perhaps `POSITIONALS`. */
export function emptyAllowedIn(command: string): (name: string) => boolean {
  const lists = BY_COMMAND.filter(([pattern]) => pattern.test(command)).map(([, names]) => names);
  return (name) => [SETTINGS, ...lists].some((names) => names.split(/[ \n]+/u).includes(name));
}

/** The error for `what`, such as a flag's name. */
export function emptyText(what: string): string {
  return `${what} is empty. If it comes from a variable, check that the variable is set`;
}
