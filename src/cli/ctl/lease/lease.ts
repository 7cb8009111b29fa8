import { type Client, EtcdError } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { parseInt64 } from "../../../base/go/go-number.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import { saturated } from "../command/key-args.ts";
import { errorText, withSession } from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { type LeasePrinter, newLeasePrinter } from "./lease-print.ts";

const MS_PER_S = 1000;
/** A lease is renewed three times within its time to live, as by etcdctl. */
const RENEWALS_PER_TTL = 3;
/** After these errors, later renewals would fail too. */
const REFUSALS = ["PermissionDenied", "UserEmpty", "InvalidAuthToken", "AuthOldRevision"];
/** How long to wait after a failed renewal, ms. */
const RETRY_MS = 500;
/** The least time for the first renewal, whose TTL is still unknown, ms. As in etcd's client. */
const FIRST_RENEWAL_MS = 5000;
/** Longest delay of a Node timer (24 days), ms; a longer one would run after 1 ms. */
const PAUSE_MAX_MS = 2 ** 31 - 1;

/** The state that the lease commands share. */
interface Work {
  readonly client: Client;
  readonly timeoutMs: number;
  readonly printer: LeasePrinter;
}

/** Runs `work`. An error of the client ends the tool with what `onError` returns. */
async function run(
  invocation: Invocation,
  onError: (text: string) => ToolError,
  work: (with_: Work) => Promise<void>,
): Promise<number> {
  return withSession(invocation, async ({ timeoutMs, client }) => {
    const printer = newLeasePrinter(invocation);
    const connected = await client();
    try {
      await work({ client: connected, timeoutMs, printer });
    } catch (error) {
      if (error instanceof ToolError) throw error;
      throw Object.assign(onError(errorText(error)), { cause: error });
    }
    return Exit.ok;
  });
}

const failedTo =
  (what: string) =>
  (text: string): ToolError =>
    new ToolError(Exit.error, `failed to ${what} lease (${text})`);
const badConnection = (text: string): ToolError => new ToolError(Exit.badConnection, text);

function leaseId(text: string): bigint {
  const id = parseInt64(text, 16, goQuote(text));
  if ("value" in id) return id.value;
  throw new ToolError(Exit.badArgs, `bad lease ID arg (${id.error}), expecting ID in Hex`);
}

function onlyArgument({ args }: Invocation, usage: string): string {
  const [only] = args;
  if (only === undefined || args.length !== 1) throw new ToolError(Exit.badArgs, usage);
  return only;
}

async function runGrant(invocation: Invocation): Promise<number> {
  const text = onlyArgument(invocation, "lease grant command needs TTL argument");
  const ttl = parseInt64(text, 10, goQuote(text));
  if ("error" in ttl) throw new ToolError(Exit.badArgs, `bad TTL (${ttl.error})`);
  return run(invocation, failedTo("grant"), async ({ client, timeoutMs, printer }) => {
    printer.granted(await client.lease.grant(saturated(ttl.value), { timeoutMs }));
  });
}

async function runRevoke(invocation: Invocation): Promise<number> {
  const id = leaseId(onlyArgument(invocation, "lease revoke command needs 1 argument"));
  return run(invocation, failedTo("revoke"), async ({ client, timeoutMs, printer }) => {
    const { header } = await client.lease.revoke(id, { timeoutMs });
    printer.revoked(id, header);
  });
}

async function runTimeToLive(invocation: Invocation): Promise<number> {
  const usage = "lease timetolive command needs lease ID as argument";
  const id = leaseId(onlyArgument(invocation, usage));
  const keys = invocation.flags.flag("keys");
  return run(invocation, badConnection, async ({ client, printer }) => {
    printer.timeToLive(await client.lease.timeToLive(id, { keys }), keys);
  });
}

async function runList(invocation: Invocation): Promise<number> {
  return run(invocation, badConnection, async ({ client, printer }) => {
    printer.list(await client.lease.list());
  });
}

async function runKeepAlive(invocation: Invocation): Promise<number> {
  const usage = "lease keep-alive command needs lease ID as argument";
  const id = leaseId(onlyArgument(invocation, usage));
  return run(invocation, badConnection, async (work) => {
    const { client, printer } = work;
    if (invocation.flags.flag("once")) printer.keptAlive(await client.lease.keepAliveOnce(id));
    else await keepAlive(id, work, invocation);
  });
}

/**
 * Renews the lease until it is gone, or may be gone. Scripts take the end of the command for the
 * end of the lease, so it does not outlast the last confirmed TTL. It succeeds only if the cluster
 * has reported the end of the lease.
 */
async function keepAlive(id: bigint, work: Work, { io }: Invocation): Promise<void> {
  const { client, printer } = work;
  io.protectRenewals?.();
  io.tolerateLostOutput?.();
  let endMs = io.nowMs() + Math.max(work.timeoutMs, FIRST_RENEWAL_MS);
  for (let sentMs = io.nowMs(); sentMs < endMs; sentMs = io.nowMs()) {
    let waitMs = RETRY_MS;
    try {
      const timeoutMs = Math.min(endMs - sentMs, PAUSE_MAX_MS);
      const result = await client.lease.keepAliveOnce(id, { timeoutMs });
      printer.keptAlive(result);
      endMs = sentMs + result.ttl * MS_PER_S;
      waitMs = sentMs + (result.ttl * MS_PER_S) / RENEWALS_PER_TTL - io.nowMs();
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      if (error.code === "LeaseNotFound") return printer.gone(id);
      if (REFUSALS.includes(error.code)) throw error;
    }
    await io.sleep(Math.max(0, Math.min(waitMs, endMs - io.nowMs(), PAUSE_MAX_MS)));
  }
  throw badConnection("the lease was not renewed in time, and may have expired");
}

/** The commands `lease grant`, `keep-alive`, `list`, `revoke` and `timetolive`. */
export const LEASE: Command = {
  name: "lease",
  summary: "Commands about leases",
  group: "Concurrency commands",
  children: [
    {
      name: "grant",
      args: "<ttl>",
      summary: "Grants a lease (TTL in seconds)",
      examples: ["skeinctl lease grant 60"],
      run: runGrant,
    },
    {
      name: "keep-alive",
      args: "[options] <lease id>",
      summary: "Keeps a lease alive",
      flags: [{ name: "once", type: "bool", fallback: "false", usage: "renew once and exit" }],
      run: runKeepAlive,
    },
    { name: "list", summary: "Shows all leases", run: runList },
    {
      name: "revoke",
      args: "<lease id>",
      summary: "Revokes a lease and deletes its keys",
      run: runRevoke,
    },
    {
      name: "timetolive",
      args: "[options] <lease id>",
      summary: "Shows the remaining TTL of a lease",
      flags: [{ name: "keys", type: "bool", fallback: "false", usage: "show its keys too" }],
      run: runTimeToLive,
    },
  ],
};
