import {
  byteText,
  fromByteString,
  toByteString,
  trimAscii,
  trimAsciiEnd,
} from "../../../base/text.ts";
import type { CallOptions, Federation, FederationStatus } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { renderTable } from "../../common/table.ts";
import { goDuration } from "../../../base/go/go-text.ts";
import { requireArgs } from "../auth/auth.ts";
import { type ExtensionContext, withExtension } from "../command/extension.ts";
import type { Session } from "../command/session.ts";
import type { Command, Invocation, Io } from "../io.ts";

/** Without `--command-timeout`: a member waits up to 25 s for the clusters to settle. */
const CHANGE_TIMEOUT_MS = 30_000;
const NOT_FEDERATED = "This cluster is in no federation. Start another one with --standby-of.";
const SYNCHRONOUS_STATES = {
  off: "writes do not wait for it now, so a fail-over can lose some",
  joining: "it is catching up, so a fail-over can still lose writes",
  active: "a fail-over to it loses nothing",
  leaving: "it is being dropped",
  unconfirmed: "no serving primary confirms that it has every write",
} as const;

/** `limit` is the time limit of a call that changes something. */
function withContext(
  invocation: Invocation,
  work: (context: ExtensionContext & { readonly limit: CallOptions }) => Promise<void>,
): Promise<number> {
  return withExtension(invocation, (context) => {
    const isGiven = invocation.flags.changed("command-timeout");
    const timeoutMs = isGiven ? context.session.timeoutMs : CHANGE_TIMEOUT_MS;
    return work({ ...context, limit: { timeoutMs } });
  });
}

interface Answer {
  /** Reaches only the member that gave `status`. */
  readonly federation: Federation;
  readonly status: FederationStatus;
}

/**
 * Returns the endpoints that answer, at least one. For commands that act on the answering cluster.
 * @throws ToolError if they belong to several clusters.
 */
async function membersOfOneCluster(session: Session): Promise<Answer[]> {
  const results = await Promise.allSettled(
    session.endpoints.map(async (endpoint) => {
      const { federation } = await session.client([endpoint], { logsInNow: false });
      return { federation, status: await federation.status({ timeoutMs: session.timeoutMs }) };
    }),
  );
  const answers = results.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
  if (answers.length === 0) throw (results[0] as PromiseRejectedResult).reason;
  const names = [...new Set(answers.map(({ status }) => status.name))];
  if (names.length === 1) return answers;
  const text = `the endpoints belong to ${names.join(" and ")}; give those of one cluster`;
  throw new ToolError(Exit.badArgs, toByteString(text));
}

function modeOf({ synchronous, synchronousState, dropAfterMs }: FederationStatus): string {
  if (synchronous === "") return "asynchronous";
  const drop = dropAfterMs === 0 ? "" : `, dropped after ${goDuration(dropAfterMs)} of silence`;
  return `synchronous with ${synchronous}${drop} (${SYNCHRONOUS_STATES[synchronousState]})`;
}

function describe(status: FederationStatus): string {
  const { name, role, epoch, serving, seeding, fenced, problem, witness } = status;
  if (role === "none") return NOT_FEDERATED;
  const state = `${serving ? "serving" : "not serving"}${seeding ? ", seeding" : ""}`;
  const rows = status.clusters.map((each) => {
    const lag = each.role === "standby" ? [each.lagRevisions, goDuration(each.lagMs)] : ["", ""];
    const cells = [each.name, each.role, each.connected, ...lag, each.clientUrls.join(",")];
    return cells.map((cell) => toByteString(String(cell)));
  });
  const header = ["NAME", "ROLE", "CONNECTED", "LAG (REVISIONS)", "LAG (TIME)", "CLIENT URLS"];
  return [
    `Cluster: ${name} (${fenced ? "fenced" : role}, ${state})`,
    `Epoch:   ${epoch}`,
    `Mode:    ${epoch === 0 ? "unknown until this cluster is seeded" : modeOf(status)}`,
    `Witness: ${witness ? `${witness.endpoints.join(",")} (TTL ${witness.ttlSeconds}s)` : "none"}`,
    ...(problem === "" ? [] : [`Problem: ${problem}`]),
    ...status.reports.map(
      (report) =>
        (report.lastRevision > report.afterRevision
          ? `Lost:    revisions ${report.afterRevision + 1} to ${report.lastRevision}; `
          : `Lost:    possibly changes after revision ${report.afterRevision}; `) +
        `run skeinctl federation divergence ${report.epoch}`,
    ),
    ...(rows.length === 0 ? [] : [trimAsciiEnd(renderTable({ header, rows }))]),
  ].join("\n");
}

function runStatus(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "federation status command requires no arguments");
  return withContext(invocation, async ({ session, print }) => {
    const { federation } = await session.client();
    const status = await federation.status({ timeoutMs: session.timeoutMs });
    print(describe(status), status);
  });
}

/** Runs a change that any cluster accepts, and prints `message` about the resulting status. */
function change(
  invocation: Invocation,
  call: (federation: Federation, limit: CallOptions) => Promise<FederationStatus>,
  message: (status: FederationStatus) => string,
): Promise<number> {
  return withContext(invocation, async ({ session, limit, print }) => {
    const status = await call((await session.client()).federation, limit);
    print(message(status), status);
  });
}

function optionalArgument({ args }: Invocation, command: string): string {
  if (args.length <= 1) return fromByteString(args[0] ?? "");
  throw new ToolError(Exit.badArgs, `federation ${command} command takes at most one argument`);
}

function primaryOf({ clusters }: FederationStatus): string {
  return clusters.find(({ role }) => role === "primary")?.name ?? "another cluster";
}

function runSwitchover(invocation: Invocation): Promise<number> {
  const name = optionalArgument(invocation, "switchover");
  return change(
    invocation,
    (federation, limit) => federation.switchover(name, limit),
    (status) => `${primaryOf(status)} is the primary of epoch ${status.epoch}`,
  );
}

function runRemove(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 1, "federation remove command requires a standby's name as its argument");
  const name = fromByteString(invocation.args[0]!);
  return change(
    invocation,
    (federation, limit) => federation.remove(name, limit),
    ({ synchronous }) =>
      synchronous === name
        ? `Standby ${name} removed. The next cluster of that name becomes the synchronous standby`
        : `Standby ${name} removed`,
  );
}

/** The flags of `configure` that each make one change, and the flags that qualify them. */
const CHANGES = ["synchronous", "asynchronous", "witness", "no-witness"];
const QUALIFIERS = { "drop-after": "synchronous", "witness-ttl": "witness", force: "no-witness" };

function runConfigure(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "federation configure command requires no arguments");
  const { flags } = invocation;
  const standby = fromByteString(flags.text("synchronous"));
  const witness = flags.list("witness");
  const isGiven = [
    standby !== "",
    flags.flag("asynchronous"),
    witness.length > 0,
    flags.flag("no-witness"),
  ];
  const [chosen, ...more] = CHANGES.filter((_, at) => isGiven[at]);
  if (chosen === undefined || more.length > 0) {
    throw new ToolError(Exit.badArgs, `give exactly one of --${CHANGES.join(", --")}`);
  }
  for (const [flag, needed] of Object.entries(QUALIFIERS)) {
    if (!flags.changed(flag) || chosen === needed) continue;
    throw new ToolError(Exit.badArgs, `--${flag} needs --${needed}`);
  }
  if (chosen === "no-witness") {
    return change(
      invocation,
      (federation, limit) => federation.removeWitness({ ...limit, force: flags.flag("force") }),
      (status) => (status.witness ? "The witness is being removed" : "The witness is removed"),
    );
  }
  if (chosen === "witness") {
    const ttlSeconds = Math.ceil(flags.durationMs("witness-ttl") / 1000);
    return change(
      invocation,
      (federation, limit) =>
        federation.setWitness(witness.map(fromByteString), { ...limit, ttlSeconds }),
      () => "The witness is set, and fail-over is automatic",
    );
  }
  const dropAfterMs = Math.ceil(flags.durationMs("drop-after"));
  return change(
    invocation,
    (federation, limit) => federation.setSynchronous(standby || null, { ...limit, dropAfterMs }),
    (status) => `Mode: ${modeOf(status)}`,
  );
}

async function confirm(io: Io, question: string): Promise<void> {
  io.err(toByteString(`${question} [y/N] `));
  const answer = (await io.readLine(true)) ?? (await io.readAll());
  if (/^y(es)?$/iu.test(trimAscii(answer))) return;
  throw new ToolError(Exit.error, "nothing was changed; answer yes, or pass --yes");
}

function runPromote(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "federation promote takes no arguments; --endpoints name the standby");
  const { flags, io } = invocation;
  const force = flags.flag("force");
  return withContext(invocation, async ({ session, limit, print }) => {
    const { federation, status } = (await membersOfOneCluster(session))[0]!;
    const outlook = await federation.promote({ ...limit, force, dryRun: true });
    const risks = [...(outlook.lossless ? ["No write will be lost."] : []), ...outlook.warnings];
    if (flags.flag("dry-run")) return print(risks.join("\n"), outlook);
    io.err(toByteString(`${risks.join("\n")}\n`));
    if (!flags.flag("yes")) await confirm(io, `Make ${status.name} the primary?`);
    const done = await federation.promote({ ...limit, force });
    const loss = done.lossless ? "" : `; writes after revision ${done.revision} may be lost`;
    print(`${status.name} is the primary of epoch ${done.epoch}${loss}`, done);
  });
}

function runRejoin(invocation: Invocation): Promise<number> {
  const urls = optionalArgument(invocation, "rejoin").split(",").filter(Boolean);
  return withContext(invocation, async ({ session, limit, print }) => {
    const { federation } = (await membersOfOneCluster(session))[0]!;
    const status = await federation.rejoin(urls, limit);
    print(`${status.name} follows ${primaryOf(status)}`, status);
  });
}

function runDivergence(invocation: Invocation): Promise<number> {
  const wanted = optionalArgument(invocation, "divergence");
  if (!/^\d*$/u.test(wanted)) throw new ToolError(Exit.badArgs, "the epoch must be a number");
  return withContext(invocation, async ({ session, limit }) => {
    const newest = (await membersOfOneCluster(session))
      .flatMap(({ federation, status }) => status.reports.map((each) => ({ ...each, federation })))
      .filter(({ epoch }) => wanted === "" || epoch === Number(wanted))
      .sort((a, b) => b.epoch - a.epoch || b.lastRevision - a.lastRevision)[0];
    if (newest === undefined) {
      const text = "no such report at these endpoints; ask the members of the former primary";
      throw new ToolError(Exit.error, text);
    }
    for await (const part of newest.federation.divergence(newest.epoch, limit)) {
      invocation.io.out(byteText(part));
    }
  });
}

function flag(name: string, type: FlagSpec["type"], fallback: string, usage: string): FlagSpec {
  return { name, type, fallback, usage };
}

/** The `federation` commands. */
export const FEDERATION: Command = {
  name: "federation",
  summary: "Commands about standby clusters (Skein only)",
  group: "Cluster maintenance commands",
  children: [
    {
      name: "configure",
      summary: "Sets the synchronous standby or the witness",
      flags: [
        flag("synchronous", "string", "", "make writes wait for the standby of this name"),
        flag("drop-after", "duration", "0s", "stop waiting after this much silence; 0: never"),
        flag("asynchronous", "bool", "false", "stop waiting for a standby"),
        flag("witness", "strings", "", "URLs of a cluster at a third site, for automatic failover"),
        flag("witness-ttl", "duration", "8s", "TTL of the primary's lease at the witness"),
        flag("no-witness", "bool", "false", "remove the witness"),
        flag("force", "bool", "false", "remove a witness that no cluster can reach"),
      ],
      run: runConfigure,
    },
    {
      name: "divergence",
      args: "[epoch]",
      summary: "Prints the changes that this cluster lost in a failover, as JSON lines",
      run: runDivergence,
    },
    {
      name: "promote",
      summary: "Makes this standby the primary after a disaster; can lose writes",
      flags: [
        flag("yes", "bool", "false", "do not ask for confirmation"),
        flag("dry-run", "bool", "false", "only say what may be lost"),
        flag("force", "bool", "false", "ignore the witness, and remove it; override a fence"),
      ],
      run: runPromote,
    },
    {
      name: "rejoin",
      args: "[primary's URLs]",
      summary: "Makes this cluster follow a primary that it cannot find or has diverged from",
      run: runRejoin,
    },
    {
      name: "remove",
      args: "<standby>",
      summary: "Removes a permanently lost standby, and frees its name",
      run: runRemove,
    },
    { name: "status", summary: "Shows the roles, the epoch and the lag", run: runStatus },
    {
      name: "switchover",
      args: "[standby]",
      summary: "Makes a standby the primary without loss; both must be running",
      run: runSwitchover,
    },
  ],
};
