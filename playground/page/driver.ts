/**
 * Drives the worker, and holds the view that it sends. The page asks for each frame, and one
 * request runs at a time. So a paused or hidden page does no work, and no messages pile up.
 */
import { batch, computed, effect, type ReadonlySignal, signal } from "@preact/signals";
import { download } from "../../console/src/ui/basics.tsx";
import { type Action, onlyReads } from "../shared/actions.ts";
import { type Recording, RUN_MS_MAX, type Setup } from "../shared/link.ts";
import type { Reply, Request, View } from "../shared/view.ts";

/** The hash of the worker's code, with Skein's version. The build defines it. */
declare const BUILD_VERSION: string;
export const VERSION = BUILD_VERSION;

/** 25 frames a second look smooth, and cost less than half as much as the screen's 60. */
const FRAME_MS = 40;
/** Real time beyond this between two frames is dropped, so a slow machine gets a slow run. */
const FRAME_MS_MAX = 500;
/** After this long without input, the page saves power: it draws seldom, and draws no messages. */
const REST_AFTER_MS = 60_000;
const RESTING_FRAME_MS = 400;

/** Null until the first cluster has booted. */
export const view = signal<View | null>(null);
/** Virtual ms for each real ms. */
export const speed = signal(1);
export const isPaused = signal(false);
/** Counts the runs, so that a note about one can end with it. */
export const runNumber = signal(0);
/** Counts the actions that the worker has performed. */
export const actionCount = signal(0);
/** An exception in the worker, after which nothing runs. */
export const failure = signal<string | null>(null);
/** True once the visitor has changed this run, other than through a lesson. A read is no change. */
export const hasVisitorActed = signal(false);
export const isReady = computed(() => view.value !== null);
export const isOver = computed(() => (view.value?.nowMs ?? 0) >= RUN_MS_MAX);

const isUnattended = signal(false);
/** A paused picture costs nothing, and a replay is watched without input, so neither rests. */
export const isResting = computed(
  () => isUnattended.value && !isPaused.value && view.value?.replay !== "running",
);

/** One part of the view. A component that reads it is drawn again only when that part changes. */
export function part<Name extends keyof View>(name: Name): ReadonlySignal<View[Name]> {
  return computed(() => view.value![name]);
}

// The query keeps a cache from giving this page the worker of another build.
const worker = new Worker(`worker.js?${VERSION}`, { type: "module" });
worker.onerror = (event) => (failure.value = event.message || "worker.js could not be loaded");
let lastRequest: Promise<unknown> = Promise.resolve();
let pauseAtMs = Infinity;
/** A link can take a snapshot too, but only a click may download one. */
let wantsSnapshot = false;
/** The terminals whose latest command is a read of the visitor. To end it changes nothing. */
const readingTerminals = new Set<string>();

function ask(request: Request): Promise<Reply> {
  const send = (resolve: (reply: Reply) => void): void => {
    worker.onmessage = ({ data }: MessageEvent<Reply>) => {
      batch(() => show(data));
      if (request.kind === "act") actionCount.value += 1;
      resolve(data);
    };
    worker.postMessage(request);
  };
  const reply = lastRequest.then(() => new Promise(send));
  lastRequest = reply;
  return reply;
}

function show({ changes, snapshot }: Reply): void {
  view.value = { ...view.value!, ...changes };
  if (view.value.nowMs >= pauseAtMs) {
    isPaused.value = true;
    pauseAtMs = Infinity;
  }
  if (snapshot === undefined || !wantsSnapshot) return;
  wantsSnapshot = false;
  download("playground.db", [...snapshot]);
}

/** Replaces the run with a new one, or with the replay of a recording. */
export async function start(run: Setup | Recording): Promise<void> {
  wantsSnapshot = false;
  hasVisitorActed.value = false;
  runNumber.value += 1;
  play(1);
  await ask({ kind: "start", run });
}

/** Performs an action for the page or for a lesson. */
export async function perform(...action: Action): Promise<void> {
  if (action[0] === "type") readingTerminals.delete(action[1]);
  await ask({ kind: "act", action });
}

/** Lets virtual time pass at once, also during a pause. */
export async function skip(byMs: number): Promise<void> {
  await ask({ kind: "advance", byMs });
}

/** Performs an action that the visitor has chosen. */
export function act(...action: Action): Promise<void> {
  const [kind, terminal = ""] = action;
  const isRead = action[0] === "type" && onlyReads(action[3]);
  const endsRead = (kind === "interrupt" || kind === "crash") && readingTerminals.has(terminal);
  if (!isRead && !endsRead) hasVisitorActed.value = true;
  if (!isRead) return perform(...action);
  if (view.value!.terminals.some(({ name, state }) => name === terminal && state === "idle")) {
    readingTerminals.add(terminal);
  }
  return ask({ kind: "act", action }).then(() => {});
}

/** Lets time run at this speed, and pauses after `forMs` of virtual time. */
export function play(newSpeed = speed.value, forMs = Infinity): void {
  speed.value = newSpeed;
  isPaused.value = false;
  pauseAtMs = (view.value?.nowMs ?? 0) + forMs;
}

export function step(): void {
  isPaused.value = true;
  void ask({ kind: "step" });
}

export async function record(): Promise<Recording> {
  return (await ask({ kind: "record" })).recording!;
}

/** Takes a snapshot, which needs time to pass, and lets the browser save it. */
export function saveSnapshot(): void {
  wantsSnapshot = true;
  play();
  void perform("save");
}

const isHidden = signal(document.hidden);
document.addEventListener("visibilitychange", () => (isHidden.value = document.hidden));
const isRunning = computed(
  () => isReady.value && !(isPaused.value || isHidden.value || isOver.value || failure.value),
);

let restTimer = 0;
function noteInput(): void {
  isUnattended.value = false;
  clearTimeout(restTimer);
  restTimer = setTimeout(() => (isUnattended.value = true), REST_AFTER_MS);
}
for (const type of ["pointermove", "pointerdown", "keydown", "focus"])
  addEventListener(type, noteInput);
noteInput();

/** Asks for frames until the returned function is called. */
function runFrames(frameMs: number): () => void {
  let lastMs = performance.now();
  let dueMs = 0;
  let isWaiting = false;
  const timer = setInterval(() => {
    if (isWaiting) return;
    dueMs += Math.min(performance.now() - lastMs, FRAME_MS_MAX) * speed.value;
    lastMs = performance.now();
    const byMs = Math.min(Math.floor(dueMs), pauseAtMs - view.value!.nowMs);
    dueMs %= 1;
    isWaiting = true;
    void ask({ kind: "advance", byMs }).then(() => (isWaiting = false));
  }, frameMs);
  return () => clearInterval(timer);
}

effect(() =>
  isRunning.value ? runFrames(isResting.value ? RESTING_FRAME_MS : FRAME_MS) : undefined,
);
