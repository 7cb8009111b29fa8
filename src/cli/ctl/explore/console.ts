import { fromByteString, toByteString } from "../../../base/text.ts";
import { EtcdError } from "../../../client/index.ts";
import { FROM_FLAGS } from "../changes/from-backup.ts";
import { endpointsOfOneCluster } from "../command/one-cluster.ts";
import { type Session, withErrorTexts, withSession } from "../command/session.ts";
import { connectionFlags, METRICS_FLAG, newExaminer } from "../doctor/connection.ts";
import type { Command, Invocation } from "../io.ts";
import { SNAPSHOT_FLAGS } from "../snapshot/flags.ts";

/** An examination can wait for three requests in a row, and the page waits 20 s for it. */
const EXAMINE_TIMEOUT_MS = 5000;

async function runConsole(invocation: Invocation): Promise<number> {
  const { flags, io } = invocation;
  // Other local users can read the command line, which may contain a password or a token.
  process.title = "skeinctl console";
  return withSession(invocation, async (session) => {
    const { file } = session;
    const snapshot = file && (await import("../doctor/file.ts")).examineFile(file, io);
    if (snapshot === undefined) await checkConnection(session);
    const endpoints = await endpointsOfOneCluster(session, io).catch((error: unknown) => {
      // Members that want a login show no cluster id. The page then asks for one.
      if (error instanceof EtcdError) return session.endpoints;
      throw error;
    });
    // `skeinctl help` loads this file, and should not load a server.
    const { serveConsole } = await import("../../programs/console.ts");
    const timeoutMs = Math.min(session.timeoutMs, EXAMINE_TIMEOUT_MS);
    using examiner = newExaminer(invocation, { ...session, timeoutMs });
    return await serveConsole({
      examiner,
      connection: connectionFlags(invocation, "another"),
      client: { ...session.clientOptions, endpoints: endpoints.map(fromByteString) },
      listenAddress: fromByteString(flags.text("listen-addr")),
      isReadOnly: flags.flag("read-only"),
      snapshot,
      findTime: flags.changed("from") ? await timesOf(invocation) : undefined,
      memoryLimit: flags.text("memory-limit"),
      print: (text) => io.out(toByteString(text)),
    });
  });
}

async function timesOf(invocation: Invocation) {
  const { asUtl } = await import("../maintenance/offline.ts");
  const { openChangeTimes } = await import("../../utl/backup/list-changes.ts");
  return asUtl(invocation, openChangeTimes);
}

/** Wrong endpoints, certificates and passwords fail as in every other command. */
async function checkConnection(session: Session): Promise<void> {
  const client = await session.client();
  await withErrorTexts(() =>
    client.cluster
      .memberList({ serializable: true, timeoutMs: session.timeoutMs })
      .catch(ignoreRefusal),
  );
  client.close();
}

/** A refusal proves that a member answers. The page explains it, or asks for a login. */
function ignoreRefusal(error: unknown): void {
  if (!(error instanceof EtcdError && error.isEtcd)) throw error;
}

/** The command `console`. */
export const CONSOLE: Command = {
  name: "console",
  summary: "Serves the web console on this machine, for a Skein or etcd cluster",
  group: "Cluster maintenance commands",
  argCount: 0,
  flags: [
    {
      name: "listen-addr",
      type: "string",
      fallback: "127.0.0.1:0",
      usage: "host:port for the browser; port 0 is any free port",
    },
    {
      name: "memory-limit",
      type: "string",
      fallback: "0",
      usage: "memory to stay within, as 512MiB; 0: what the system allows",
    },
    METRICS_FLAG,
    { name: "read-only", type: "bool", fallback: "false", usage: "refuse every change" },
    {
      name: "from",
      type: "string",
      fallback: "",
      usage: "show times from this backup: directory, or s3://BUCKET/PREFIX",
    },
    ...FROM_FLAGS.filter(({ name }) => name.startsWith("backup-key-")),
    ...SNAPSHOT_FLAGS,
  ],
  run: runConsole,
};
