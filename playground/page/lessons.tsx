/** The list of lessons, and the lesson that is open. */
import { effect, signal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { fill, language } from "../../console/src/lib/i18n.ts";
import { Card } from "../../console/src/ui/basics.tsx";
import { Icon } from "../../console/src/ui/icon.tsx";
import {
  actionsOf,
  type Bookmark,
  type Cast,
  castOf,
  joinFragment,
  LESSON_SETUP,
  type LessonName,
  LESSONS,
  SLOW_MOTION,
  type Step,
} from "../shared/lessons.ts";
import {
  hasVisitorActed,
  isPaused,
  perform,
  play,
  runNumber,
  skip,
  speed,
  start,
  view,
} from "./driver.ts";
import TEXTS from "./lessons.json" with { type: "json" };
import { chosenName } from "./picture.tsx";
import { targets } from "./terminal.tsx";
import { t } from "./text.ts";

const NAMES = Object.keys(LESSONS) as LessonName[];
/** While a lesson repeats its earlier steps, it looks at the members at this interval. */
const SKIP_MS = 200;
/** The cast of a lesson whose cluster does not run, and whose texts are not shown. */
const NO_CAST: Cast = { leader: "", follower: "" };

interface Progress extends Bookmark {
  readonly cast: Cast;
  /**
   * The state of the next step. It is `waiting` once its actions have happened, and `slowed` in
   * slow motion. It is `abandoned` in a replay, and after a change by the visitor, because either
   * could make its text false. It is `starting` while the cluster is being prepared.
   */
  readonly next: "starting" | "offered" | "acting" | "waiting" | "slowed" | "abandoned";
}

/** Null while no lesson is open. */
export const progress = signal<Progress | null>(null);

function textsOf(name: LessonName) {
  return TEXTS[name][language.value === "zh" ? "zh" : "en"];
}

/** Gives a step its own entry in the browser's history. Null stands for the list of lessons. */
function pushAddress(lesson: Bookmark | null): void {
  const hash = lesson === null ? "" : `#${joinFragment(lesson, "")}`;
  if (hash !== location.hash) history.pushState(null, "", location.pathname + hash);
}

function visit(name: LessonName, done = 0): void {
  pushAddress({ name, done });
  void open(name, done);
}

/** Starts a lesson on a new cluster, and quickly repeats its first `done` steps there. */
export async function open(name: LessonName, done = 0): Promise<void> {
  const started = start(LESSON_SETUP);
  const run = runNumber.value;
  isPaused.value = true;
  progress.value = { name, cast: NO_CAST, done, next: "starting" };
  const isCurrent = (): boolean => runNumber.value === run && progress.value?.next === "starting";
  await started;
  if (!isCurrent()) return;
  const cast = castOf(view.value!);
  chosenName.value = cast.leader;
  targets.value = {};
  const steps = LESSONS[name](cast).slice(0, done);
  for (const step of steps) {
    await performStep(step, isCurrent);
    if (step.pauseAfterMs !== undefined) await skip(step.pauseAfterMs);
    else while (isCurrent() && !step.isDone(view.value!)) await skip(SKIP_MS);
  }
  if (!isCurrent()) return;
  isPaused.value = steps.at(-1)?.pauseAfterMs !== undefined;
  progress.value = { name, cast, done: steps.length, next: "offered" };
}

/** Offers to resume the lesson, if any, in which a replayed run was shared. */
export function offer(lesson: Bookmark | null): void {
  progress.value = lesson && { ...lesson, cast: NO_CAST, next: "abandoned" };
}

async function performStep(step: Step, isCurrent: () => boolean): Promise<void> {
  for (const action of actionsOf(step, view.value!)) {
    if (!isCurrent()) return;
    if (action[0] === "isolate") chosenName.value = action[1];
    if (action[0] === "type") targets.value = { ...targets.value, [action[1]]: action[2] };
    await perform(...action);
  }
}

async function doStep(now: Progress): Promise<void> {
  if (now.next !== "offered") return;
  const step = LESSONS[now.name](now.cast)[now.done];
  const acting = (progress.value = { ...now, next: "acting" });
  isPaused.value = true;
  // On a phone, the picture may be out of sight.
  if (matchMedia("(max-width: 860px)").matches) document.querySelector("main")!.scrollIntoView();
  await performStep(step, () => progress.value === acting);
  if (progress.value !== acting) return;
  play(step.speed ?? 1, step.pauseAfterMs);
  progress.value = { ...now, next: "waiting" };
}

function close(): void {
  pushAddress(null);
  // A lesson may leave a watch or a lock running, which would keep the visitor from typing.
  const terminals = progress.value?.next === "offered" ? view.value!.terminals : [];
  for (const { name, state } of terminals) if (state !== "idle") void perform("interrupt", name);
  targets.value = {};
  progress.value = null;
  play(1);
  // The button that has the focus vanishes with the lesson.
  requestAnimationFrame(() => document.querySelector<HTMLElement>(".lessons button")?.focus());
}

effect(() => {
  const now = progress.value;
  if (now === null || now.next === "abandoned") return;
  if (hasVisitorActed.value) {
    progress.value = { ...now, next: "abandoned" };
    return play(1);
  }
  const steps = LESSONS[now.name](now.cast);
  const step = steps.at(now.done);
  if (step === undefined) return;
  // The visitor can end a lesson's pause with the controls of time, which outdates its text.
  if (now.next === "offered" && step.actions.length === 0) {
    const isTrue = isPaused.value && steps[now.done - 1].isDone(view.value!);
    if (!isTrue) progress.value = { ...now, next: "waiting" };
  }
  if (now.next !== "waiting" && now.next !== "slowed") return;
  const isDone = step.isDone(view.value!) && (step.pauseAfterMs === undefined || isPaused.value);
  // A change of speed cancels the pause, and the moment that it was to show may then pass.
  const isMissed = step.pauseAfterMs !== undefined && steps[now.done + 1].isDone(view.value!);
  if (isDone || isMissed) {
    progress.value = { ...now, done: now.done + 1, next: "offered" };
    pushAddress(progress.value);
    if (step.pauseAfterMs === undefined) speed.value = 1;
  } else if (now.next === "waiting" && step.slowsDownAt?.(view.value!)) {
    progress.value = { ...now, next: "slowed" };
    speed.value = SLOW_MOTION;
  }
});

function Lesson({ now }: { now: Progress }) {
  const { name, cast, done, next } = now;
  const { title, intro, steps, page } = textsOf(name);
  const number = NAMES.indexOf(name) + 1;
  const following = NAMES.at(number);
  const step = steps.at(done);
  const isBusy = next !== "offered" && next !== "abandoned";
  // The step cannot end while the visitor has paused the time.
  const isStalled = (next === "waiting" || next === "slowed") && isPaused.value;
  const isDisabled = isBusy && !isStalled;
  // One button leads through the whole lesson, so the keyboard's focus can stay on it.
  const button = useRef<HTMLButtonElement>(null);
  useEffect(() => button.current!.focus({ preventScroll: true }), [name]);
  const goOn = (): void => {
    if (next === "abandoned") visit(name, done);
    else if (isStalled) isPaused.value = false;
    else if (isBusy) return;
    else if (step !== undefined) void doStep(now);
    else if (following !== undefined) visit(following);
    else close();
  };
  const back = (
    <button class="quiet" onClick={close}>
      {t("All lessons")}
    </button>
  );
  return (
    <Card title={`${number}. ${title}`}>
      <div
        class="dots"
        role="img"
        aria-label={t("{done} of {count} steps are done", { done, count: steps.length })}
      >
        {steps.map((_, at) => (
          <i class={at < done ? "done" : ""} />
        ))}
      </div>
      <p class="story" aria-live="polite">
        {next === "abandoned" &&
          (hasVisitorActed.value
            ? t("The lesson is on hold. Try what you like: continuing undoes your changes.")
            : t("This run was shared during a lesson. You can take the lesson from that step."))}
        {next === "starting" && t("Starting the members…")}
        {isBusy && next !== "starting" && `${fill(step!.do, cast)}…`}
        {next === "offered" && fill(done === 0 ? intro : steps[done - 1].see, cast)}
      </p>
      <button ref={button} class="primary go" aria-disabled={isDisabled} onClick={goOn}>
        {isDisabled && t("Watch the cluster…")}
        {(next === "abandoned" || isStalled) && t("Continue the lesson")}
        {next === "offered" && step && fill(step.do, cast)}
        {next === "offered" && !step && (following ? t("Next lesson") : t("Now break it yourself"))}
      </button>
      <div class="tools lesson-tools">
        <a class="grow" href={`../${page}`} target="_blank">
          {t("Read more")}
        </a>
        <button class="quiet" onClick={() => visit(name)}>
          {t("Start over")}
        </button>
        {back}
      </div>
    </Card>
  );
}

export function Lessons() {
  if (progress.value !== null) return <Lesson now={progress.value} />;
  return (
    <Card title={t("Start here")}>
      <p>
        {t("Each circle is a server, called a member. All store the same keys and values.")}{" "}
        {t("Click a member or a link to break it, or take a one-minute lesson.")}
      </p>
      <div class="lessons">
        {NAMES.map((name, at) => (
          <button class="quiet" onClick={() => visit(name)}>
            <span class="number">{at + 1}</span>
            <span class="grow">{textsOf(name).title}</span>
            <Icon name="chevron" />
          </button>
        ))}
      </div>
    </Card>
  );
}
