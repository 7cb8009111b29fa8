/** The list of lessons, and the lesson that is open. */
import { effect, signal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { fill, language } from "../../console/src/lib/i18n.ts";
import { Card } from "../../console/src/ui/basics.tsx";
import { Icon } from "../../console/src/ui/icon.tsx";
import { type Cast, castOf, LESSON_SETUP, type LessonName, LESSONS } from "../shared/lessons.ts";
import { act, isPaused, play, start, view } from "./driver.ts";
import TEXTS from "./lessons.json" with { type: "json" };
import { chosenName } from "./picture.tsx";
import { t } from "./text.ts";

const NAMES = Object.keys(LESSONS) as LessonName[];

interface Progress {
  readonly name: LessonName;
  readonly cast: Cast;
  /** The number of steps that are done. */
  readonly done: number;
  /** The state of the next step. It is `waiting` once its actions have happened. */
  readonly next: "offered" | "acting" | "waiting";
}

/** Null while no lesson is open. */
export const progress = signal<Progress | null>(null);

function textsOf(name: LessonName) {
  return TEXTS[name][language.value === "zh" ? "zh" : "en"];
}

async function open(name: LessonName): Promise<void> {
  history.replaceState(null, "", location.pathname);
  await start(LESSON_SETUP);
  const cast = castOf(view.value!);
  chosenName.value = cast.leader;
  progress.value = { name, cast, done: 0, next: "offered" };
}

async function doStep(now: Progress): Promise<void> {
  if (now.next !== "offered") return;
  const { actions, speed = 1, pauseAfterMs } = LESSONS[now.name](now.cast)[now.done];
  const acting = (progress.value = { ...now, next: "acting" });
  isPaused.value = true;
  for (const action of actions) {
    if (action[0] === "isolate") chosenName.value = action[1];
    await act(...action);
  }
  if (progress.value !== acting) return;
  play(speed, pauseAfterMs);
  progress.value = { ...now, next: "waiting" };
}

effect(() => {
  const now = progress.value;
  if (now?.next !== "waiting") return;
  const { isDone, pauseAfterMs } = LESSONS[now.name](now.cast)[now.done];
  if (!isDone(view.value!) || (pauseAfterMs !== undefined && !isPaused.value)) return;
  progress.value = { ...now, done: now.done + 1, next: "offered" };
});

function Lesson({ now }: { now: Progress }) {
  const { name, cast, done, next } = now;
  const { title, intro, steps, page } = textsOf(name);
  const number = NAMES.indexOf(name) + 1;
  const following = NAMES.at(number);
  const step = steps.at(done);
  // One button leads through the whole lesson, so the keyboard's focus can stay on it.
  const button = useRef<HTMLButtonElement>(null);
  useEffect(() => button.current!.focus({ preventScroll: true }), [name]);
  const goOn = (): void => {
    if (step !== undefined) void doStep(now);
    else if (following !== undefined) void open(following);
    else progress.value = null;
  };
  const back = (
    <button class="quiet" onClick={() => (progress.value = null)}>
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
        {fill(done === 0 ? intro : steps[done - 1].see, cast)}
      </p>
      <button ref={button} class="primary go" aria-disabled={next !== "offered"} onClick={goOn}>
        {next !== "offered" && t("Watch the cluster…")}
        {next === "offered" && step && fill(step.do, cast)}
        {!step && (following ? t("Next lesson") : t("Now break it yourself"))}
      </button>
      <div class="tools lesson-tools">
        <a class="grow" href={`../${page}`} target="_blank">
          {t("Read more")}
        </a>
        <button class="quiet" onClick={() => void open(name)}>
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
        {t("Each box is a server, or member, with a copy of the same data.")}{" "}
        {t("Click one and break it, or take a one-minute lesson.")}
      </p>
      <div class="lessons">
        {NAMES.map((name, at) => (
          <button class="quiet" onClick={() => void open(name)}>
            <span class="number">{at + 1}</span>
            <span class="grow">{textsOf(name).title}</span>
            <Icon name="chevron" />
          </button>
        ))}
      </div>
    </Card>
  );
}
