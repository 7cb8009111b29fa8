import { keySteps } from "./key-steps.ts";
import { FORMATS, inAllFormats, step, steps } from "./step.ts";
import type { Step } from "./step.ts";
import { LOCKS, WATCHES } from "./watch-steps.ts";

/**
 * Commands about leases. The server chooses their ids, so these do not use existing leases; the
 * lease suite does.
 */
const LEASES: readonly Step[] = [
  ...["simple", "json", "fields", "table"].map((format) => step(`lease grant 100 -w ${format}`)),
  ...steps("lease list", "lease list -w json", "lease list -w fields", "lease list -w table"),
  step("lease list x"),
  ...["simple", "json", "fields"].map((format) => step(`lease grant 1 --hex -w ${format}`)),
  ...["simple", "json", "fields", "table"].flatMap((format) => [
    step(`lease timetolive 1234 -w ${format}`),
    step(`lease timetolive 1234 --keys -w ${format}`),
    step(`lease keep-alive --once 1234 -w ${format}`),
    step(`lease keep-alive 1234 -w ${format}`),
    step(`lease revoke 1234 -w ${format}`),
  ]),
  ...steps(
    "lease grant",
    "lease grant x",
    "lease grant 1 2",
    "lease grant 9000000001",
    "lease grant 99999999999999999999",
    "lease grant -- -5",
    "lease timetolive",
    "lease timetolive zz",
    "lease timetolive 1 2",
    "lease timetolive -- -5",
    "lease timetolive 1234 --hex -w fields",
    "lease timetolive -w nope 1234",
    "lease keep-alive",
    "lease keep-alive zz",
    "lease keep-alive 1 2",
    "lease revoke",
    "lease revoke zz",
    "lease revoke 8000000000000000",
    "lease revoke 1 2",
    "put a b --lease=1234",
  ),
];

const CLUSTER: readonly Step[] = [
  ...FORMATS.map((format) => step(`endpoint status -w ${format}`)),
  ...FORMATS.map((format) => step(`endpoint health -w ${format}`)),
  ...FORMATS.map((format) => step(`member list -w ${format}`)),
  ...FORMATS.map((format) => step(`alarm list -w ${format}`)),
  ...steps(
    "endpoint status --cluster",
    "endpoint health --cluster",
    "endpoint status --hex -w fields",
    "member list --hex -w json",
    "member list --hex -w fields",
    "member list --consistency s",
    "member list --consistency x",
    "alarm list extra",
    "alarm disarm extra",
  ),
];

/** Several scripts run at a time, so each creates its files in a directory of its own. */
const MAINTENANCE: readonly Step[] = [
  ...steps("defrag", "defrag --cluster", "defrag -w json", "defrag --nope"),
  step("--endpoints=127.0.0.1:1 --command-timeout=300ms defrag", { ownEndpoints: true }),
  ...steps("snapshot save", "snapshot save a b"),
  step("snapshot nope", { exitOnly: true }),
  step("snapshot", { exitOnly: true }),
  step("snapshot save /nowhere/at/all", {}),
  step("--endpoints=127.0.0.1:1,127.0.0.1:2 snapshot save x", { ownEndpoints: true }),
  ...steps("snapshot save DIRECTORY/test.db", "snapshot save DIRECTORY/test.db -w json"),
];

/** Commands to run while an alarm is raised: some are refused, others are not. */
const WHILE_RAISED = steps(
  "put foo refused",
  "del absent",
  "get foo",
  "compaction 1",
  "alarm disarm",
  "put foo accepted",
);

/** Alarms. Each part clears the alarms it raised, since two alarms are listed in any order. */
const ALARMS: readonly Step[] = [
  ...inAllFormats("alarm list").map((each): Step => ({ ...each, raise: 1 })),
  ...FORMATS.map((format) => step(`endpoint status -w ${format}`)),
  ...FORMATS.map((format) => step(`endpoint health -w ${format}`)),
  ...WHILE_RAISED,
  // With an unknown format, the tool reports an error only after it has cleared the alarm.
  ...inAllFormats("alarm disarm").map((each): Step => ({ ...each, raise: 1 })),
  step("alarm list"),
  step("alarm list -w fields", { raise: 2 }),
  step("endpoint health"),
  ...WHILE_RAISED,
  ...FORMATS.map((format) => step(`alarm disarm -w ${format}`)),
];

const USAGE: readonly Step[] = [
  step("", { exitOnly: true }),
  step("--help", { exitOnly: true }),
  step("get --help", { exitOnly: true }),
  step("endpoint", { exitOnly: true }),
  step("endpoint nope", { exitOnly: true }),
  step("mem", { exitOnly: true }),
  step("version", { exitOnly: true }),
  step("options", { exitOnly: true }),
  ...steps(
    "nope",
    "gett foo",
    "put --nope a b",
    "--nope",
    "--command-timeout x get foo",
    "--hex=2 get foo",
  ),
  step("get foo --cert=", {}),
  step("get foo --cacert= -w json", {}),
  step("get foo --key=", {}),
  step("get foo", { env: { ETCDCTL_WRITE_OUT: "json" } }),
  step("get foo -w simple", { env: { ETCDCTL_WRITE_OUT: "json" } }),
  step("get foo", { env: { ETCDCTL_NOPE: "1" } }),
  step("get foo", { env: { ETCDCTL_HEX: "true" } }),
  step("get foo --endpoints 127.0.0.1:1 --command-timeout 300ms", { ownEndpoints: true }),
  step("put foo x --endpoints 127.0.0.1:1 --command-timeout 300ms", { ownEndpoints: true }),
  step("endpoint health --endpoints 127.0.0.1:1 --command-timeout 300ms", { ownEndpoints: true }),
  step("endpoint status --endpoints 127.0.0.1:1 --command-timeout 300ms", { ownEndpoints: true }),
];

/** Flags that only tune the connection, and the commands whose text is each tool's own. */
const OPTIONS: readonly Step[] = [
  ...steps(
    "get foo --dial-timeout 50s --keepalive-time 30s --keepalive-timeout 50s",
    "get foo --insecure-transport --insecure-discovery=false --discovery-srv-name x",
    "put foo too-long-for-the-limit --max-request-bytes 10",
    "get k/ --prefix --max-recv-bytes 10",
    "watch foo --rev 5 --prev-kv --progress-notify",
  ),
  ...[
    "get foo --debug",
    // The resolver's text names the DNS server. A label this long fails without a query.
    `get foo --discovery-srv ${"x".repeat(64)}.invalid`,
    ...["help", "help member add", "help nope", "completion", "completion nope"],
    ...["bash", "zsh", "fish", "powershell"].map((shell) => `completion ${shell}`),
  ].map((line) => step(line, { exitOnly: true, ownEndpoints: line.includes("--discovery-srv") })),
];

/** `MEMBER` is the server's id, and `ADDED` that of the learner, which never starts. */
const MEMBERS: readonly Step[] = [
  // An id is derived from the URL and the second, and a removed id cannot be used again.
  ...["simple", "json"].flatMap((format, at) =>
    [
      `member add m2 --learner --peer-urls http://127.0.0.1:${3 + at}`,
      "member update ADDED --peer-urls http://127.0.0.1:2",
      "member promote ADDED",
      "member remove ADDED",
      "move-leader MEMBER",
      "downgrade validate 3.6",
    ].map((line) => step(`${line} -w ${format}`)),
  ),
  // A space at the end of a line gives an empty argument.
  ...steps("lease revoke ", "compaction "),
  ...steps("member remove 1234", "member promote MEMBER", "move-leader 1234", "member add m2"),
  ...steps("downgrade validate 3.5", "downgrade enable 3.5", "downgrade enable x"),
  ...steps("downgrade enable", "downgrade cancel"),
];

/** The checks and mirrors end before they write. The key `k/1` exists; revision 5 is compacted. */
const UTILITIES: readonly Step[] = [
  ...["perf", "datascale"].flatMap((check) =>
    steps(`check ${check} --load xxl`, `check ${check} --prefix k/ --auto-compact --auto-defrag`),
  ),
  ...steps(
    "make-mirror",
    "make-mirror ENDPOINT --dest-prefix a --no-dest-prefix",
    "make-mirror ENDPOINT --prefix k/ --dest-prefix copy/ --rev 5 --max-txn-ops 2",
    "endpoint hashkv --rev 11",
    "endpoint hashkv --rev 11 -w json",
    "endpoint hashkv --rev 99999",
  ),
];

/** These take over a minute and need an idle machine, so they run only at full size. */
export const MEASUREMENTS: readonly Step[] = ["perf", "datascale"].map((check) =>
  step(`check ${check} --auto-compact --auto-defrag`, { exitOnly: true }),
);

/** All steps in order. Each depends on the data that the ones before have written. */
export function script(seed: number, randomCount: number): readonly Step[] {
  return [
    ...keySteps(seed, randomCount),
    ...LEASES,
    ...WATCHES,
    ...LOCKS,
    ...CLUSTER,
    ...MAINTENANCE,
    ...ALARMS,
    ...USAGE,
    ...OPTIONS,
    ...UTILITIES,
    ...MEMBERS,
  ];
}
