import { setTimeout as sleep } from "node:timers/promises";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { toByteString, trimAsciiEnd } from "../../../base/text.ts";
import { withErrorTexts, withSession } from "../command/session.ts";
import type { Command, Invocation, Io } from "../io.ts";
import type { Line } from "./layout.ts";
import { type ClusterView, Poller } from "./poller.ts";
import { isWell, screenLines } from "./screen.ts";

/** Faster refreshes would load the members, and nobody could read them. */
const INTERVAL_MS_MIN = 100;
/** The size of a screen that is printed once. */
const PRINTED = { columns: 120, rows: 70 } as const;

/** Switches to the alternate screen, hides the cursor, and turns line wrapping off. */
const ENTER = "\u001b[?1049h\u001b[?25l\u001b[?7l";
/** Clears the screen first: after a resize, tmux would keep a part of it. */
const LEAVE = "\u001b[H\u001b[J\u001b[?7h\u001b[?25h\u001b[?1049l";
const STYLES = { heading: "\u001b[7m", alert: "\u001b[1;31m" } as const;
/** q, Q, and Ctrl-C, which sends no signal in raw mode. */
const QUIT_KEYS = [0x71, 0x51, 0x03];

/** Overwrites the screen line by line. Clearing it first would flicker. */
function frame(lines: readonly Line[]): string {
  const texts = lines.map(({ text, style }) =>
    style === undefined ? text : `${STYLES[style]}${text}\u001b[0m`,
  );
  return `\u001b[H${texts.map((text) => `\u001b[2K${text}\r\n`).join("")}\u001b[Jq quits`;
}

async function printOnce(io: Io, poller: Poller, intervalMs: number): Promise<Exit> {
  // The first poll starts the members' sampling, and the second one reads it.
  await Promise.all([io.sleep(intervalMs), poller.measured()]);
  const view = await poller.poll(io.nowMs());
  const lines = screenLines(view, PRINTED.columns, PRINTED.rows);
  for (const { text, style } of lines) {
    io.out(toByteString(`${style === "heading" ? "\n" : ""}${trimAsciiEnd(text)}\n`));
  }
  return isWell(view) ? Exit.ok : Exit.error;
}

async function refresh(io: Io, poller: Poller, first: ClusterView, intervalMs: number) {
  const { stdin, stdout } = process;
  const quit = new AbortController();
  const signal = AbortSignal.any([quit.signal, io.interruption()]);
  // Not `Promise.race` with one long-lived promise, which would keep every view in memory.
  let next = Promise.withResolvers<ClusterView | null>();
  signal.addEventListener("abort", () => next.resolve(null));
  // These would otherwise leave the terminal in raw mode, on the alternate screen.
  for (const name of ["SIGHUP", "SIGQUIT"]) process.once(name, () => quit.abort());
  let view: ClusterView | null = first;
  const draw = (): void => {
    if (view === null) return;
    io.out(toByteString(frame(screenLines(view, stdout.columns || 80, (stdout.rows || 24) - 1))));
  };
  if (stdin.isTTY) {
    stdin.setRawMode(true).on("data", (keys: Buffer) => {
      if (QUIT_KEYS.some((key) => keys.includes(key))) quit.abort();
    });
  }
  stdout.on("resize", draw);
  io.out(ENTER);
  try {
    while (view !== null && !signal.aborted) {
      draw();
      next = Promise.withResolvers();
      sleep(intervalMs, undefined, { signal })
        .then(() => poller.poll(io.nowMs()))
        .then(next.resolve, next.reject);
      view = await next.promise;
    }
  } finally {
    io.out(LEAVE);
    if (stdin.isTTY) stdin.setRawMode(false).pause();
  }
}

function runTop(invocation: Invocation): Promise<number> {
  const { args, flags, io } = invocation;
  if (args.length > 0) throw new ToolError(Exit.badArgs, "top takes no arguments");
  const intervalMs = flags.durationMs("interval");
  if (intervalMs < INTERVAL_MS_MIN) {
    throw new ToolError(Exit.badArgs, `--interval must be at least ${INTERVAL_MS_MIN}ms`);
  }
  // Warnings about a member that is down would be written over the screen, which shows that anyway.
  let isShowing = false;
  const err = (text: string): void => (isShowing ? undefined : io.err(text));
  const quiet: Io = Object.create(io, { err: { value: err } }) as Io;
  return withSession({ ...invocation, io: quiet }, (session) =>
    withErrorTexts(async () => {
      const poller = new Poller(session);
      const first = await poller.poll(io.nowMs());
      isShowing = true;
      if (flags.flag("once") || !process.stdout.isTTY) return printOnce(io, poller, intervalMs);
      await refresh(io, poller, first, intervalMs);
      return Exit.ok;
    }),
  );
}

/** The command `top`. */
export const TOP: Command = {
  name: "top",
  summary: "Shows members, and the busiest keys and clients, on a refreshing screen",
  group: "Cluster maintenance commands",
  flags: [
    { name: "interval", type: "duration", fallback: "2s", usage: "time between refreshes" },
    {
      name: "once",
      type: "bool",
      fallback: "false",
      usage: "print one screen, as in a pipe; exit with 1 if a member is down or has an error",
    },
  ],
  run: runTop,
};
