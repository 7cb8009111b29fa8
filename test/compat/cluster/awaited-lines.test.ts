/** The log lines that programs wait for appear at the same events on Skein as on etcd. */
import assert from "node:assert/strict";
import { readFileSync, renameSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { ROOT } from "../../integration/program.ts";
import { until } from "../../until.ts";
import { needOracle } from "../oracles/oracles.ts";
import { type Maker, type Process, ProcessCluster } from "./processes.ts";

const READY = "ready to serve client requests";
const INSECURE = "serving client traffic insecurely; this is strongly discouraged!";
const SERVING = '"status":"SERVING"';
const ESTABLISHED = "established TCP streaming connection with remote peer";
const REMOVED = "the member has been permanently removed from the cluster";
const OTHER_MEMBER = "ignored streaming request; ID mismatch";
const OTHER_CLUSTER = '"error":"cluster ID mismatch"';
const AWAITED = [READY, INSECURE, SERVING, ESTABLISHED, REMOVED, OTHER_MEMBER, OTHER_CLUSTER];
const FLAGS = ["--log-level=info", "--unsafe-no-fsync"];

/** The log of the member's present process, whole. */
function follow({ child }: Process): { text: string } {
  const log = { text: "" };
  child!.stderr!.on("data", (text: string) => (log.text += text));
  return log;
}

/** Waits for `expected`, and checks that the log has none of the other awaited lines by then. */
async function expectLines(log: { text: string }, expected: readonly string[]): Promise<void> {
  const found = (): string[] => AWAITED.filter((line) => log.text.includes(line));
  // The assertion reports a time-out better.
  await until(() => Promise.resolve(expected.every((line) => log.text.includes(line)))).catch(
    () => {},
  );
  assert.deepEqual(found(), expected, log.text);
}

/** Asks `member` for a stream, in the name of `from` and as if it were the member `to`. */
async function askForStream(member: Process, cluster: bigint, from: bigint, to: bigint) {
  const response = await fetch(`${member.peerUrl}/raft/stream/message/${from.toString(16)}`, {
    headers: {
      "X-Server-From": from.toString(16),
      "X-Server-Version": "3.7.0",
      "X-Min-Cluster-Version": "3.0.0",
      "X-Etcd-Cluster-ID": cluster.toString(16),
      "X-Raft-To": to.toString(16),
    },
  });
  await response.text();
}

async function runEvents(maker: Maker, cluster: ProcessCluster): Promise<void> {
  const [a, b, c] = cluster.members;
  const [logOfA, logOfB, logOfC] = cluster.members.map(follow);
  const healthy = [READY, INSECURE, SERVING, ESTABLISHED];
  for (const log of [logOfA, logOfB, logOfC]) await expectLines(log, healthy);
  assert.ok(logOfA.text.indexOf(SERVING) > logOfA.text.indexOf(READY), maker);

  using client = new Client({ endpoints: a.endpoint, timeoutMs: 60_000 });
  const { header, members } = await client.cluster.memberList();
  const idOf = ({ id }: Process): bigint => members.find(({ name }) => name === id)!.id;

  // A stranger's request proves nothing about this member.
  await askForStream(a, header.clusterId, 1n, 2n);
  await askForStream(a, 3n, idOf(b), 2n);
  await askForStream(b, header.clusterId, idOf(a), 2n);
  await expectLines(logOfB, [...healthy, OTHER_MEMBER]);
  await expectLines(logOfA, healthy);

  // The member is removed while it is down, and starts twice.
  await cluster.end(c, "SIGKILL");
  // If that member was the leader, etcd loses the request, and waits for the client's deadline.
  await until(() =>
    client.cluster.memberRemove(idOf(c), { timeoutMs: 5000 }).then(
      () => true,
      async () => (await client.cluster.memberList()).members.length === 2,
    ),
  );
  await until(() => Promise.resolve(logOfB.text.includes("removed member")));
  for (let start = 0; start < 2; start += 1) {
    cluster.launch(c);
    await expectLines(follow(c), [REMOVED]);
    await cluster.end(c, "SIGKILL");
  }

  // It comes back as the member of a new cluster at the same URLs.
  renameSync(c.dataDir, `${c.dataDir}.old`);
  cluster.launch(c, ["--initial-cluster-token=another"]);
  await expectLines(follow(c), [OTHER_CLUSTER]);
}

for (const maker of ["etcd", "skein"] as const) {
  test(`${maker} writes each awaited line at its event, and only then`, async (t) => {
    if (maker === "etcd" && needOracle(t, "etcd", "3.7") === undefined) return;
    const flags = [...FLAGS, "--strict-reconfig-check=false"];
    const cluster = await ProcessCluster.start([maker, maker, maker], { flags });
    t.after(() => cluster.stop());
    await runEvents(maker, cluster);
  });
}

test("the documentation lists exactly these lines", () => {
  const page = readFileSync(path.join(ROOT, "docs/design/process.md"), "utf8");
  const section = page.split("## ").find((each) => each.startsWith("Lines that programs wait"))!;
  assert.deepEqual(section.match(/(?<=^- `)[^`]+/gmu), AWAITED);
});
