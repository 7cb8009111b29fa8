// Commands about users, roles and TLS whose output must be the same for etcdctl and skeinctl.
import { FORMATS, inAllFormats, type Step, step, steps } from "./step.ts";

const USAGE = steps(
  ...["enable", "disable", "status"].map((verb) => `auth ${verb} x`),
  ...["add", "delete", "get", "passwd", "list x", "grant-role a", "revoke-role a", "add :pw"].map(
    (rest) => `user ${rest}`,
  ),
  ...["add", "delete", "get", "list x", "revoke-permission r"].map((rest) => `role ${rest}`),
  ...[
    "read",
    "own k",
    "read a b --prefix",
    "read a b --from-key",
    "read a --prefix --from-key",
  ].map((rest) => `role grant-permission r ${rest}`),
);

const CHANGES = FORMATS.flatMap((format) =>
  [
    "role add r",
    "user add u:pw",
    "user grant-role u r",
    "role grant-permission r write k",
    "role revoke-permission r k",
    "user passwd u --interactive=false",
    "user revoke-role u r",
    "user delete u",
    "role delete r",
  ].map((line) => step(`${line} -w ${format}`, { stdin: "new\n" })),
);

/** A leading space makes the key empty. */
const RANGES = ["k", "a c", "p/ --prefix", "z --from-key", " --prefix", "é --prefix", "c a"];

const READS = [
  ...steps("user list -w json", "role list -w fields", "role add rö", "role get rö -w json"),
  ...RANGES.map((range, at) =>
    step(`role grant-permission rö ${["read", "WRITE", "readwrite"][at % 3]} ${range}`),
  ),
  ...steps("user add jö:a:b", "user get jö", "user grant-role jö rö", "user add jö:x"),
  ...["auth status", "user list", "user get jö", "role list", "role get rö"].flatMap(inAllFormats),
  ...steps("user get jö --detail", "user get jö --detail -w json", "user get x", "role get x"),
  step("role list", { env: { ETCDCTL_WRITE_OUT: "json" } }),
  step("lease list", { env: { ETCDCTL_WRITE_OUT: "json" } }),
  ...RANGES.map((range) => step(`role revoke-permission rö ${range}`)),
];

const LOGINS = [
  ...steps(
    "auth enable",
    "get k --user=nobody:pw",
    "user add  --no-password",
    "user add a:b --new-user-password=c",
    "user add client --no-password",
    "user grant-role client rö",
    "role grant-permission rö readwrite k",
  ),
  step("user add root --interactive=false", { stdin: "pw" }),
  ...steps(
    "auth enable",
    "auth status -w json",
    "get k",
    "get k --user=root:wrong",
    "get k --user=client:pw",
    "put k v --user=jö:a:b",
    "put other v --user=jö:a:b",
    "user list --user=jö:a:b",
    "user get a:b --user=a:b --password=c",
    "get k --auth-jwt-token=bad --user=root:pw",
    "role get root --user=root:pw",
    "user delete root --user=root:pw",
    "endpoint health --user=jö:a:b",
    "watch other --user=jö:a:b",
  ),
  step("user passwd jö --interactive=false", { stdin: "pä\n", env: { ETCDCTL_USER: "root:pw" } }),
  ...steps("get k --user=jö:a:b", "get k --user=jö:pä"),
];

/** The script for a fresh server. `DIRECTORY` has the certificates of its `tlsAddress`. */
export function securityScript(tlsAddress: string): readonly Step[] {
  const ca = "--cacert=DIRECTORY/ca.crt";
  const pair = "--cert=DIRECTORY/client.crt --key=DIRECTORY/client.key";
  const overTls = [
    `get k ${ca} ${pair} --endpoints=https://${tlsAddress}`,
    `get k ${ca} ${pair} --endpoints=unixs://DIRECTORY/localhost:1`,
    `get other ${ca} ${pair} --endpoints=${tlsAddress}`,
    `get other ${ca} ${pair} --endpoints=${tlsAddress} --user=root:pw`,
    `get k ${pair} --insecure-skip-tls-verify --endpoints=${tlsAddress}`,
    `get k ${pair} --command-timeout=200ms --endpoints=${tlsAddress}`,
    `get k ${ca} --command-timeout=200ms --endpoints=${tlsAddress}`,
  ];
  return [
    ...USAGE,
    ...CHANGES,
    ...READS,
    ...LOGINS,
    ...overTls.map((line) => step(line, { ownEndpoints: true })),
    // The destination refuses the copy, which shows that the connection and the login work.
    ...["", " --dest-user=jö --dest-password=pä"].map((login) =>
      step(
        `make-mirror ${tlsAddress} --user=root:pw --prefix=k --dest-prefix=other ` +
          `${`${ca} ${pair}`.replaceAll("--", "--dest-")} --dest-insecure-transport=false${login}`,
      ),
    ),
    step("get k --cacert=DIRECTORY/missing"),
    step("get k --cert=DIRECTORY/client.crt --key=DIRECTORY/server.key", { exitOnly: true }),
    ...steps(
      "downgrade enable 3.6 --user=root:pw",
      "auth disable",
      "auth disable --user=root:pw",
      "user revoke-role root root",
      "auth enable",
    ),
  ];
}
