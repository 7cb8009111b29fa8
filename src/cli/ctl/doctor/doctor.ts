import { toByteString } from "../../../base/go/go-text.ts";
import { type Client, EtcdError } from "../../../client/index.ts";
import { diagnose } from "../../../programs/doctor/diagnosis.ts";
import { databasesOf, memberToSurvey, storedBytesMax } from "../../../programs/doctor/facts.ts";
import { clientSource, readableRanges } from "../../../programs/doctor/node/client-source.ts";
import { surveySpace } from "../../../programs/doctor/space/survey.ts";
import { ROWS_MAX, type Space } from "../../../programs/doctor/space/tally.ts";
import { ToolError } from "../../common/exit.ts";
import { ProgressBar } from "../../common/progress.ts";
import { applyEnvironment } from "../command/environment.ts";
import { boundedFlag } from "../command/key-args.ts";
import { type Session, withErrorTexts, withSession } from "../command/session.ts";
import { RESPONSE_BYTES_MAX } from "../explore/scan.ts";
import type { Command, Invocation } from "../io.ts";
import { wantsJson } from "../print/printer.ts";
import { SNAPSHOT_FLAGS } from "../snapshot/flags.ts";
import { connectionFlags, METRICS_FLAG, newExaminer } from "./connection.ts";
import { type Examination, EXIT_CODES, reportOf } from "./report.ts";
import { screenText } from "./screen.ts";

/** Narrower tables cut too much of a key, and in wider ones the eye loses the row. */
const COLUMNS = { min: 80, max: 120, inPipe: 110 } as const;

/** The space, or why it could not be measured. */
async function measure(
  { clientOptions, timeoutMs }: Session,
  client: Client,
  inUseBytes: number,
  progress: ProgressBar,
): Promise<Space | string> {
  const { userOf } = await import("../../programs/connect.ts");
  try {
    return await surveySpace(clientSource(client, { timeoutMs, serializable: true }), {
      ranges: await readableRanges(client, userOf(clientOptions), timeoutMs),
      inUseBytes,
      onProgress: (done, total) => progress.show("reading keys", done, total),
    });
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    return error.grpcMessage;
  } finally {
    progress.end();
  }
}

async function examineCluster(invocation: Invocation, session: Session): Promise<Examination> {
  using examiner = newExaminer(invocation, session);
  const progress = new ProgressBar(invocation.io);
  const facts = await progress.during("asking the members", examiner.examine());
  const member = memberToSurvey(facts);
  let measured: Space | string = "no member answers";
  if (invocation.flags.flag("skip-keys")) measured = "left out by --skip-keys";
  else if (member !== undefined) {
    const client = examiner.client(member.endpoint);
    measured = await measure(session, client, storedBytesMax(facts), progress);
  }
  const space = typeof measured === "string" ? null : measured;
  return { diagnosis: diagnose(facts, measured), facts, database: databasesOf(facts)[0], space };
}

async function print(invocation: Invocation, examine: () => Promise<Examination>): Promise<number> {
  const { flags, io } = invocation;
  const [isJson, rows] = [wantsJson(flags), boundedFlag(flags, "limit", 1, ROWS_MAX)];
  const examination = await withErrorTexts(examine).catch((error: unknown) => {
    // The usual exit code of an error would read as a warning.
    throw error instanceof ToolError ? new ToolError(EXIT_CODES.unknown, error.message) : error;
  });
  const report = reportOf(examination, connectionFlags(invocation, "same"));
  const isTerminal = io.isTerminal && process.stdout.isTTY;
  const wanted = isTerminal ? process.stdout.columns : COLUMNS.inPipe;
  const columns = Math.min(Math.max(wanted, COLUMNS.min), COLUMNS.max);
  const layout = { columns, rows, hasColour: isTerminal && !io.env["NO_COLOR"] };
  io.out(toByteString(isJson ? `${JSON.stringify(report)}\n` : screenText(report, layout)));
  if (report.findings.length > 0 && flags.changed("auth-jwt-token")) {
    io.err("The commands need your token in the variable ETCDCTL_AUTH_JWT_TOKEN.\n");
  }
  return EXIT_CODES[report.status];
}

function runDoctor(invocation: Invocation): Promise<number> {
  if (invocation.flags.changed("snapshot")) {
    applyEnvironment(invocation.flags, invocation.io);
    return print(invocation, async () => {
      const { openSnapshotFile } = await import("../snapshot/open.ts");
      using file = await openSnapshotFile(invocation, invocation.flags.text("snapshot"));
      return (await import("./file.ts")).examineFile(file, invocation.io);
    });
  }
  return withSession(
    invocation,
    (session) => print(invocation, () => examineCluster(invocation, session)),
    { maxReceiveBytes: RESPONSE_BYTES_MAX },
  );
}

/** The command `doctor`. */
export const DOCTOR: Command = {
  name: "doctor",
  summary: "Shows what is wrong, what fills the database and who writes; it changes nothing",
  group: "Cluster maintenance commands",
  argCount: 0,
  flags: [
    { name: "limit", type: "int", fallback: "4", usage: `rows in each table, up to ${ROWS_MAX}` },
    METRICS_FLAG,
    {
      name: "skip-keys",
      type: "bool",
      fallback: "false",
      usage: "read no keys of the cluster, for frequent monitoring",
    },
    ...SNAPSHOT_FLAGS,
  ],
  run: runDoctor,
};
