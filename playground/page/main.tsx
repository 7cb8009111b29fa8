/** The page: its header, its notices, and the start of a run. */
import { computed, effect, signal } from "@preact/signals";
import { render } from "preact";
import { language } from "../../console/src/lib/i18n.ts";
import { Brand, Card, Notice, Preferences } from "../../console/src/ui/basics.tsx";
import { joinFragment, splitFragment } from "../shared/lessons.ts";
import { fragmentOf, parseFragment, type Setup } from "../shared/link.ts";
import { ClusterCard } from "./cluster.tsx";
import {
  actionCount,
  failure,
  hasVisitorActed,
  isOver,
  isReady,
  part,
  perform,
  record,
  runNumber,
  saveSnapshot,
  start,
  VERSION,
} from "./driver.ts";
import { Lessons, offer, open, progress } from "./lessons.tsx";
import { hasChosen } from "./picture.tsx";
import { REPOSITORY_URL, SITE_ROOT } from "./site.ts";
import { targets, Terminals } from "./terminal.tsx";
import { t, type Text } from "./text.ts";
import { WriterCard } from "./writer.tsx";

const LINK_PROBLEMS = {
  invalid: "This link is damaged, or beyond the playground's limits. Here is a new cluster.",
  "other-version":
    "This link is from another build, which runs differently. Here is a new cluster.",
} as const;
const REPLAYS = {
  running: "Replaying a link. If you act, the run goes your way from there.",
  equal: "The replay has ended, with the same log as the original run.",
  different: "The replay has ended, but its log differs from that of the original run.",
} as const;

const replay = part("replay");
const task = part("task");
/** What the visitor should know about a link. */
type LinkNote = { readonly text: Text; readonly url?: string };
const linkNote = signal<LinkNote | null>(null);

/** The first screen has only the lessons and the picture. The rest appears at the first choice. */
const isFirstScreen = signal(true);
const isInLesson = computed(() => progress.value !== null);

async function startFresh(size: Setup["size"]): Promise<void> {
  history.replaceState(null, "", location.pathname);
  progress.value = null;
  targets.value = {};
  const started = start({ seed: crypto.getRandomValues(new Uint32Array(1))[0], size });
  // Requests run in order. After a wait for the start, this one could reach a later run.
  await Promise.all([started, perform("writer")]);
}

function startFromAddress(): void {
  const [prefix = "#", wanted] = /^#lang=(en|zh)$/.exec(location.hash) ?? [];
  if (wanted !== undefined) language.value = wanted;
  const { lesson, run: fragment } = splitFragment(location.hash.slice(prefix.length));
  const run = fragment === "" ? null : parseFragment(fragment, VERSION);
  offer(lesson);
  if (run !== null && typeof run !== "string") void start(run);
  else void (lesson === null ? startFresh(3) : open(lesson.name, lesson.done));
  if (typeof run === "string") linkNote.value = { text: LINK_PROBLEMS[run] };
}

async function noteWithLink(): Promise<LinkNote> {
  const fragment = fragmentOf(await record(), VERSION);
  if (fragment === null) {
    return {
      text: "This run is too long or too busy for a link. Start a new cluster to share one.",
    };
  }
  const url = new URL(`#${joinFragment(progress.value, fragment)}`, location.href).href;
  return { text: "This link replays your run exactly, including your latest step:", url };
}

async function share(): Promise<void> {
  linkNote.value = await noteWithLink();
}

/** Keeps a link that is on the screen up to date. */
async function refreshLink(): Promise<void> {
  if (linkNote.peek()?.url === undefined) return;
  const note = await noteWithLink();
  // The visitor may have closed the note, or started another run, in the meantime.
  if (linkNote.peek()?.url !== undefined) linkNote.value = note;
}

function Header() {
  const docs = (SITE_ROOT ?? "../") + (language.value === "zh" ? "zh/" : "");
  return (
    <header class="top">
      <Brand />
      <h1>{t("Playground")}</h1>
      <p class="muted grow">{t("A real etcd-compatible cluster, inside this tab")}</p>
      <nav class="tools">
        <a href={SITE_ROOT === null ? `${docs}concepts/raft.html` : docs}>{t("Docs")}</a>
        <a href={`${docs}tutorial/install.html`}>{t("Install")}</a>
        {REPOSITORY_URL !== null && <a href={REPOSITORY_URL}>{t("Code")}</a>}
        {!isFirstScreen.value && <button onClick={() => void share()}>{t("Share")}</button>}
      </nav>
      <Preferences />
    </header>
  );
}

function RunTools() {
  return (
    <div class="tools run-tools">
      {([3, 5] as const).map((count) => (
        <button onClick={() => void startFresh(count)}>
          {t("New: {count} members", { count })}
        </button>
      ))}
      <button disabled={task.value?.error === null} onClick={saveSnapshot}>
        {t("Save a snapshot")}
      </button>
    </div>
  );
}

function Notes() {
  const note = linkNote.value;
  return (
    <div class="notes" role="status">
      {isOver.value && (
        <p class="notice warn">{t("A run ends after three hours. Start a new cluster.")}</p>
      )}
      {replay.value && (
        <p class={`notice ${replay.value === "different" ? "warn" : "accent"}`}>
          {t(REPLAYS[replay.value])}
        </p>
      )}
      {note && (
        <div class={`notice ${note.url ? "accent" : "warn"}`}>
          <span class={note.url ? "" : "grow"}>{t(note.text)}</span>
          {note.url && (
            <input
              class="mono grow"
              readOnly
              aria-label={t("Link")}
              value={note.url}
              onFocus={(event) => event.currentTarget.select()}
            />
          )}
          {note.url && isSecureContext && (
            <button onClick={() => void navigator.clipboard.writeText(note.url!)}>
              {t("Copy")}
            </button>
          )}
          <button onClick={() => (linkNote.value = null)}>{t("Close")}</button>
        </div>
      )}
    </div>
  );
}

function About() {
  return (
    <Card title={t("What is real here?")}>
      <small>
        <strong>{t("Real:")}</strong>{" "}
        {t("Skein's unchanged server with Raft, its files and gRPC; its client; skeinctl.")}
      </small>
      <small>
        <strong>{t("Simulated:")}</strong>{" "}
        {t("the clock, the disks, and a slow network of 40 ms. Nothing leaves this tab.")}{" "}
        {t("At 1/5 and faster, the dots fly more slowly than their messages.")}
      </small>
    </Card>
  );
}

function App() {
  const isFirst = isFirstScreen.value;
  const isFree = !isFirst && !isInLesson.value;
  return (
    <>
      <Header />
      <main class={isFirst ? "first" : ""}>
        {failure.value !== null && (
          <Notice
            tone="bad"
            title={t("The playground has stopped. Reload the page, and please report this.")}
          >
            {failure.value}
          </Notice>
        )}
        {!isReady.value && failure.value === null && (
          <p class="empty loading">{t("Starting the members…")}</p>
        )}
        {isReady.value && (
          <>
            <Notes />
            <div class="side">
              <Lessons />
              {isFirst && (
                <button class="explore" onClick={() => (isFirstScreen.value = false)}>
                  {t("Explore on your own")}
                </button>
              )}
              {!isFirst && <WriterCard isOffered={isFree} />}
              {isFree && <RunTools />}
              {isFree && <About />}
            </div>
            <div class="stage">
              <ClusterCard hasTime={!isFirst} hasFaults={isFree || hasChosen.value} />
              {!isFirst && <Terminals />}
            </div>
          </>
        )}
      </main>
    </>
  );
}

effect(() => void (document.title = `${t("Playground")} · Skein`));
effect(() => {
  const isReplay = isReady.value && replay.value !== null;
  if (isInLesson.value || hasChosen.value || hasVisitorActed.value || isReplay)
    isFirstScreen.value = false;
});
runNumber.subscribe(() => (linkNote.value = null));
actionCount.subscribe(() => void refreshLink());
progress.subscribe(() => void refreshLink());
addEventListener("hashchange", startFromAddress);
startFromAddress();
render(<App />, document.body);
