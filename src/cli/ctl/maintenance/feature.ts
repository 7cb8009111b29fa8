import { setTimeout as sleep } from "node:timers/promises";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { CallOptions, Settings } from "../../../client/index.ts";
import { renderTable, type Rows } from "../../common/table.ts";
import { fromByteString, toByteString } from "../../../base/text.ts";
import { requireArgs } from "../auth/auth.ts";
import { withExtension } from "../command/extension.ts";
import type { Command, Invocation } from "../io.ts";

/** A member needs a few ticks of 100 ms to prepare its directory for etcd. */
const POLL_MS = 100;

/** The result of a settings command. Texts are byte strings. */
interface Output {
  /** A message, or the rows of a list. */
  readonly text: string | Rows;
  /** Default: an empty object. */
  readonly json?: object;
}

/** Runs a command that only Skein servers support, and prints its result. */
export function withSettings(
  invocation: Invocation,
  work: (settings: Settings, timeout: CallOptions) => Promise<Output>,
): Promise<number> {
  return withExtension(invocation, async ({ session, format }) => {
    const { settings } = await session.client();
    invocation.io.out(render(format, await work(settings, { timeoutMs: session.timeoutMs })));
  });
}

function render(format: string, { text, json = {} }: Output): string {
  if (format === "json") return toByteString(`${JSON.stringify(json)}\n`);
  if (typeof text === "string") return `${text}\n`;
  if (format === "table") return toByteString(renderTable(text));
  return text.rows.map((row) => `${row.join(", ")}\n`).join("");
}

/**
 * Disables a feature. If it was the last one, waits until etcd can open each data directory.
 * @throws ToolError if some member has not confirmed that within the time limit.
 */
export async function disable(
  settings: Pick<Settings, "featureDisable" | "memberFeatures">,
  name: string,
  timeout: CallOptions,
): Promise<void> {
  await settings.featureDisable(name, timeout);
  const endMs = performance.now() + (timeout.timeoutMs ?? Infinity);
  for (;;) {
    const reports = await settings.memberFeatures(timeout);
    if (reports.some(({ enabled }) => enabled.length > 0 && !enabled.includes(name))) return;
    const late = reports.filter(({ reachable, keepsEtcdOut }) => !reachable || keepsEtcdOut);
    if (late.length === 0) return;
    if (performance.now() >= endMs) {
      const names = late.map((member) => member.name || member.id.toString(16)).join(", ");
      const text =
        `${name} is disabled, but etcd may still crash on the data directory of ${names}. ` +
        "Let Skein run there, and repeat this command";
      throw new ToolError(Exit.error, toByteString(text));
    }
    await sleep(POLL_MS);
  }
}

function runSwitch(invocation: Invocation, verb: "enable" | "disable"): Promise<number> {
  requireArgs(invocation, 1, `feature ${verb} command requires feature name as its argument`);
  const name = invocation.args[0]!;
  return withSettings(invocation, async (settings, timeout) => {
    if (verb === "enable") await settings.featureEnable(fromByteString(name), timeout);
    else await disable(settings, fromByteString(name), timeout);
    return { text: `Feature ${name} ${verb}d` };
  });
}

function runStatus(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "feature status command requires no arguments");
  return withSettings(invocation, async (settings, timeout) => {
    const reports = await settings.memberFeatures(timeout);
    const members = reports.map((report) => ({ ...report, id: report.id.toString(16) }));
    const rows = members.map(({ id, name, reachable, capabilities, enabled }) => {
      const states = capabilities.map((each) => `${each}=${enabled.includes(each) ? "on" : "off"}`);
      const features = reachable ? states.join(" ") || "none supported" : "unreachable";
      return [id, name, features].map(toByteString);
    });
    return { text: { header: ["ID", "NAME", "FEATURES"], rows }, json: { members } };
  });
}

/** The `feature` commands. */
export const FEATURE: Command = {
  name: "feature",
  summary: "Commands about opt-in features (Skein only)",
  group: "Cluster maintenance commands",
  children: [
    {
      name: "disable",
      args: "<feature>",
      summary: "Turns a feature off; remove its rules first",
      run: (invocation) => runSwitch(invocation, "disable"),
    },
    {
      name: "enable",
      args: "<feature>",
      summary: "Turns on delete-denial or member-demotion; etcd cannot run while it is on",
      run: (invocation) => runSwitch(invocation, "enable"),
    },
    { name: "status", summary: "Shows the features of each member", run: runStatus },
  ],
};
