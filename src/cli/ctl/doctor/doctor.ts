import { USER_SHELL } from "../../../platform/node/system.ts";
import { toByteString } from "../../../base/text.ts";
import { type Client, EtcdError } from "../../../client/index.ts";
import { diagnose } from "../../../doctor/diagnosis.ts";
import { databasesOf, type Facts, memberToSurvey, storedBytesMax } from "../../../doctor/facts.ts";
import { clientSource, readableRanges } from "../../../doctor/node/client-source.ts";
import { takeHashes } from "../../../doctor/node/comparison.ts";
import { surveySpace, type SurveyOptions } from "../../../doctor/space/survey.ts";
import { ROWS_MAX, type Space } from "../../../doctor/space/tally.ts";
import { ToolError } from "../../../base/terminal/exit.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { applyEnvironment } from "../command/environment.ts";
import { boundedFlag } from "../command/key-args.ts";
import { type Session, withErrorTexts, withSession } from "../command/session.ts";
import { RESPONSE_BYTES_MAX } from "../explore/scan.ts";
import type { Command, Invocation } from "../io.ts";
import { wantsJson } from "../print/printer.ts";
import { SNAPSHOT_FLAGS } from "../snapshot/flags.ts";
import { connectionFlags, METRICS_FLAG, newExaminer } from "./connection.ts";
import { type Examination, EXIT_CODES, reportOf } from "./report.ts";
import { Screen } from "./screen.ts";

/** Narrower tables cut too much of a key, and in wider ones the eye loses the row. */
const COLUMNS = { min: 80, max: 120, inPipe: 110 } as const;
const SKIPPED = "left out by --skip-keys";

/** Takes what is known so far: after the members have answered, and before the keys are read. */
type OnStage = (stage: "members" | "beforeSurvey", examination: Examination) => void;

/** The space, or why it could not be measured. */
async function measure(
  { clientOptions, timeoutMs }: Session,
  client: Client,
  options: Pick<SurveyOptions, "inUseBytes" | "maySample">,
  progress: ProgressBar,
): Promise<Space | string> {
  const { userOf } = await import("../../programs/connect.ts");
  try {
    return await surveySpace(clientSource(client, { timeoutMs, serializable: true }), {
      ...options,
      ranges: await readableRanges(client, userOf(clientOptions), timeoutMs),
      onProgress: (done, total) => progress.show("reading keys", done, total),
    });
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    return error.grpcMessage;
  } finally {
    progress.end();
  }
}

function examinationOf(facts: Facts, measured: Space | string): Examination {
  const space = typeof measured === "string" ? null : measured;
  return { diagnosis: diagnose(facts, measured), facts, database: databasesOf(facts)[0], space };
}

async function examineCluster(
  invocation: Invocation,
  session: Session,
  onStage: OnStage,
): Promise<Examination> {
  const { flags, io } = invocation;
  using examiner = newExaminer(invocation, session);
  const progress = new ProgressBar(io);
  const asked = await progress.during("asking the members", examiner.examine());
  onStage("members", examinationOf(asked, "not yet"));
  const hashOptions = {
    connect: (endpoint: string) => examiner.clientWithoutRetries(endpoint),
    timeoutMs: session.timeoutMs,
    isRequested: flags.flag("hash"),
  };
  const hashes =
    flags.flag("skip-keys") && !hashOptions.isRequested
      ? SKIPPED
      : await progress.during("comparing hashes", takeHashes(asked, hashOptions));
  const facts = { ...asked, hashes };
  onStage("beforeSurvey", examinationOf(facts, "not yet"));
  const conclude = async (measured: Space | string): Promise<Examination> => {
    // A member reports damage only after a read has met it, and that read may have been ours.
    const hasMetDamage = [hashes, measured].some(suggestsDamage);
    return examinationOf(
      hasMetDamage ? { ...(await examiner.examine()), hashes } : facts,
      measured,
    );
  };
  if (flags.flag("skip-keys")) return await conclude(SKIPPED);
  const member = memberToSurvey(facts);
  if (member === undefined) return await conclude("no member answers");
  const options = { inUseBytes: storedBytesMax(facts), maySample: !flags.flag("exact") };
  const client = examiner.client(member.endpoint);
  return await conclude(await measure(session, client, options, progress));
}

/**
 * True if `outcome` is an error text that a damaged page can cause. That includes a stream reset,
 * which is the only way for a member to fail a reply that it has begun.
 */
function suggestsDamage(outcome: unknown): boolean {
  return typeof outcome === "string" && /DAMAGED_PAGE|RST_STREAM/u.test(outcome);
}

function newScreen({ flags, io }: Invocation): Screen {
  const rows = boundedFlag(flags, "limit", 1, ROWS_MAX);
  const isTerminal = io.isTerminal && process.stdout.isTTY;
  const wanted = isTerminal ? process.stdout.columns : COLUMNS.inPipe;
  const columns = Math.min(Math.max(wanted, COLUMNS.min), COLUMNS.max);
  return new Screen({ columns, rows, hasColour: isTerminal && !io.env["NO_COLOR"] });
}

/** Text is printed as soon as it is known. JSON is one document at the end. */
async function print(
  invocation: Invocation,
  examine: (onStage: OnStage) => Promise<Examination>,
): Promise<number> {
  const { flags, io } = invocation;
  const isJson = wantsJson(flags);
  const screen = newScreen(invocation);
  const reportOn = (known: Examination) => reportOf(known, connectionFlags(invocation, "same"));
  const onStage: OnStage = (stage, known) => {
    if (!isJson) io.out(toByteString(screen[stage](reportOn(known))));
  };
  const examination = await withErrorTexts(() => examine(onStage)).catch((error: unknown) => {
    // The usual exit code of an error would read as a warning.
    throw error instanceof ToolError ? new ToolError(EXIT_CODES.unknown, error.message) : error;
  });
  const report = reportOn(examination);
  io.out(toByteString(isJson ? `${JSON.stringify(report)}\n` : screen.end(report)));
  if (report.findings.length > 0 && flags.changed("auth-jwt-token")) {
    io.err("The commands need your token in the variable ETCDCTL_AUTH_JWT_TOKEN.\n");
  }
  if (report.findings.length > 0 && io.isReadByPerson === true && USER_SHELL !== "sh") {
    io.err("The commands are for a POSIX shell, such as Git Bash. Do not run them in cmd.exe.\n");
  }
  return EXIT_CODES[report.status];
}

/** An uncaught error would end the process with the exit code of a warning. */
function failAsUnknown(error: unknown): never {
  if (error instanceof ToolError) throw error;
  const cause = error instanceof Error ? error.stack : String(error);
  const message = `the doctor itself has failed; please report this: ${cause}`;
  throw new ToolError(EXIT_CODES.unknown, toByteString(message));
}

function runDoctor(invocation: Invocation): Promise<number> {
  if (invocation.flags.changed("snapshot")) {
    applyEnvironment(invocation.flags, invocation.io);
    return print(invocation, async () => {
      const { openSnapshotFile } = await import("../snapshot/open.ts");
      using file = await openSnapshotFile(invocation, invocation.flags.text("snapshot"));
      return (await import("./file.ts")).examineFile(file, invocation.io);
    }).catch(failAsUnknown);
  }
  return withSession(
    invocation,
    (session) =>
      print(invocation, (onStage) => examineCluster(invocation, session, onStage)).catch(
        failAsUnknown,
      ),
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
    {
      name: "exact",
      type: "bool",
      fallback: "false",
      usage: "read every value, even in a large cluster",
    },
    {
      name: "hash",
      type: "bool",
      fallback: "false",
      usage: "compare hashes even in a large or unhealthy cluster; members may pause",
    },
    { name: "limit", type: "int", fallback: "4", usage: `rows in each table, up to ${ROWS_MAX}` },
    METRICS_FLAG,
    {
      name: "skip-keys",
      type: "bool",
      fallback: "false",
      usage: "read no keys and take no hashes, for frequent monitoring",
    },
    ...SNAPSHOT_FLAGS,
  ],
  run: runDoctor,
};
