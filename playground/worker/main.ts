/** The worker: runs the engine for the page, one request at a time. */
import { Run } from "../engine/run.ts";
import type { Reply, Request, View } from "../shared/view.ts";

declare function postMessage(reply: Reply): void;
declare function reportError(error: unknown): void;
declare function addEventListener(
  type: "message" | "unhandledrejection",
  listener: (event: { data: Request; reason: unknown }) => void,
): void;

/** `advance` returns after about this much real time, so that a click never waits for long. */
const WORK_MS_MAX = 50;
/** The virtual time between two looks at the real clock. */
const SLICE_MS = 100;

// A message is the fastest way to a new task, and browsers do not delay it as they delay timers.
const channel = new MessageChannel();
let onSettled = (): void => {};
channel.port1.addEventListener("message", () => onSettled());
channel.port1.start();

function settle(): Promise<void> {
  channel.port2.postMessage(null);
  return new Promise((resolve) => (onSettled = resolve));
}

let run: Run;
/** The parts of the view that the page has, as JSON. */
const sent = new Map<string, string>();

function changesOf(view: View): Partial<View> {
  const changed = Object.entries(view).filter(([part, value]) => {
    const before = sent.get(part);
    return sent.set(part, JSON.stringify(value)).get(part) !== before;
  });
  return Object.fromEntries(changed);
}

async function advance(byMs: number): Promise<void> {
  const deadlineMs = performance.now() + WORK_MS_MAX;
  for (let leftMs = byMs; leftMs > 0 && performance.now() < deadlineMs; leftMs -= SLICE_MS) {
    const wasReplaying = run.isReplaying;
    await run.advance(Math.min(leftMs, SLICE_MS));
    if (wasReplaying && !run.isReplaying) return;
  }
}

async function answer(request: Request): Promise<void> {
  if (request.kind === "start") run = await Run.start(request.run, settle);
  else if (request.kind === "advance") await advance(request.byMs);
  else if (request.kind === "act") await run.act(request.action);
  else if (request.kind === "step") await run.step();
  postMessage({
    changes: changesOf(run.view()),
    recording: request.kind === "record" ? run.recording() : undefined,
    snapshot: run.takeSnapshot(),
  });
}

addEventListener("message", ({ data }) => void answer(data));
// The page gets an `error` event for a reported error, but none for a rejection.
addEventListener("unhandledrejection", ({ reason }) => reportError(reason));
