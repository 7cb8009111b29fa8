/** The picture of the cluster: members, clients, links, and the messages on their way. */
import { computed, signal } from "@preact/signals";
import { Badge, type Tone } from "../../console/src/ui/basics.tsx";
import { Icon } from "../../console/src/ui/icon.tsx";
import { TOOLS_HOST } from "../shared/actions.ts";
import {
  FLIGHT_MS,
  MESSAGE_KEPT_MS,
  type MemberView,
  type RaftView,
  type TerminalView,
} from "../shared/view.ts";
import { act, isPaused, isResting, part, runNumber, speed } from "./driver.ts";
import { t, type Text } from "./text.ts";

type Point = { readonly x: number; readonly y: number };

/** The centres of the members in percent, as x and y in turn, by the number of members. */
const PLACES = [
  [],
  [50, 50],
  [18, 74, 82, 74],
  [50, 22, 82, 76, 18, 76],
  [50, 17, 86, 58, 50, 81, 14, 58],
  [50, 15, 87, 49, 73, 83, 27, 83, 13, 49],
];
/** The clients stand in the corners that the members leave free, and the writer in the middle. */
const CLIENT_PLACES: Readonly<Record<string, Point>> = {
  A: { x: 18, y: 12 },
  B: { x: 82, y: 12 },
  [TOOLS_HOST]: { x: 50, y: 60 },
};
/** The part of a link at each end that the members cover. */
const COVERED = 0.12;
/** A dot needs this much real time to be seen. In slow motion, it takes exactly its true time. */
const VISIBLE_MS = 360;

/** A client shows this many lines of its answer: two events of a watch. */
const ANSWER_LINES = 6;

const ROLES: Readonly<Record<RaftView["role"], readonly [Text, Tone]>> = {
  leader: ["Leader", "accent"],
  follower: ["Follower", "plain"],
  candidate: ["Candidate", "warn"],
  learner: ["Learner", "plain"],
};
const PROCESSES = {
  running: "Starting",
  frozen: "Frozen",
  killed: "Killed",
  unplugged: "No power",
  stopped: "Stopped",
} as const;

const members = part("members");
const messages = part("messages");
const nowMs = part("nowMs");
const contacts = part("contacts");
const terminals = part("terminals");
const writer = part("writer");
const isWriting = computed(() => writer.value.isOn);
/** True once the visitor has clicked a member in this run. */
export const hasChosen = signal(false);
runNumber.subscribe(() => (hasChosen.value = false));
/** The member on which the buttons for faults act. */
export const chosenName = signal("m1");

export function chosenMember(): MemberView | undefined {
  return members.value.find(({ name }) => name === chosenName.value) ?? members.value[0];
}

function placeOf(name: string): Point {
  if (name in CLIENT_PLACES) return CLIENT_PLACES[name];
  const at = members.value.findIndex((member) => member.name === name);
  const places = PLACES[members.value.length];
  return { x: places[2 * at], y: places[2 * at + 1] };
}

function between(from: string, to: string, fraction: number): Point {
  const a = placeOf(from);
  const b = placeOf(to);
  return { x: a.x + (b.x - a.x) * fraction, y: a.y + (b.y - a.y) * fraction };
}

function styleAt({ x, y }: Point) {
  return { left: `${x}%`, top: `${y}%` };
}

/** Shortens the id of a lease, which is also the end of a lock's key, to its last digits. */
export function shortIds(text: string): string {
  return text.replaceAll(/[\da-f]{8,12}([\da-f]{4})\b/g, "…$1");
}

/** The latest command of a terminal, and the end of its answer. */
function Client({ terminal: { name, state, lines } }: { terminal: TerminalView }) {
  const at = lines.findLastIndex(({ kind, text }) => kind === "input" && /^\w*\$ /.test(text));
  if (at < 0) return null;
  const last = lines.slice(at + 1).findLast(({ kind, text }) => kind !== "hint" && text !== "");
  const hasFailed = state === "idle" && last?.kind === "error";
  const contact = contacts.value[name];
  // The word joiner keeps a flag in one line.
  const command = lines[at].text.replace(/^\w*\$ /, "").replaceAll("-", "-\u2060");
  const isWaiting = state !== "idle" && last?.kind !== "output";
  const output = lines.slice(at + 1).filter(({ kind }) => kind === "output");
  const end = output.slice(-ANSWER_LINES).map(({ text }) => text);
  let answer = shortIds(end.join(" ")) || t("no output");
  if (isWaiting) answer = t("waiting…");
  else if (hasFailed) answer = last.text === "Killed" ? t("Killed") : t("failed");
  return (
    <div class={`client ${hasFailed ? "bad" : isWaiting ? "warn" : "good"}`} data-name={name}>
      <small class="muted">
        {t("Terminal {name}", { name })} {contact && `→ ${contact}`}
      </small>
      <code>{command}</code>
      <strong>{answer}</strong>
    </div>
  );
}

/** A line from each client to the member that has got its latest request. */
function ClientLinks() {
  return Object.entries(contacts.value).map(([host, name]) => {
    if (!members.value.some((member) => member.name === name)) return null;
    if (host === TOOLS_HOST && !isWriting.value) return null;
    const isOpen = terminals.value.some((each) => each.name === host && each.state !== "idle");
    return <Line a={host} b={name!} kind={isOpen ? "request open" : "request"} />;
  });
}

function Line({ a, b, kind }: { a: string; b: string; kind: string }) {
  const from = placeOf(a);
  const to = placeOf(b);
  return <line class={kind} x1={from.x} y1={from.y} x2={to.x} y2={to.y} />;
}

function Member({ member }: { member: MemberView }) {
  const { name, process, raft, isDiskHung, cutFrom } = member;
  const isUp = process === "running" && raft !== null;
  const [title, tone] = isUp ? ROLES[raft.role] : ([PROCESSES[process], "bad"] as const);
  const isCutOff = cutFrom.length > 0 && cutFrom.length === members.value.length - 1;
  return (
    <button
      class={`member ${isUp ? raft.role : "down"}`}
      style={{ ...styleAt(placeOf(name)), "--timer": raft?.electionTimer ?? 0 }}
      aria-pressed={hasChosen.value && chosenMember() === member}
      onClick={() => {
        chosenName.value = name;
        hasChosen.value = true;
        // On a phone, the buttons for its faults appear below the edge of the screen.
        requestAnimationFrame(() =>
          document.querySelector(".faults")?.scrollIntoView({ block: "nearest" }),
        );
      }}
    >
      <strong>{name}</strong>
      {raft && <small>{t("term {term}", { term: raft.term })}</small>}
      <Badge tone={process === "running" && !isUp ? "plain" : tone}>{t(title)}</Badge>
      <span class="troubles">
        {isCutOff && <Badge tone="bad">{t("Cut off")}</Badge>}
        {isDiskHung && <Badge tone="bad">{t("Disk hangs")}</Badge>}
      </span>
    </button>
  );
}

/** The only component that is drawn again in every frame. */
function Messages() {
  const stretchedMs = Math.min(VISIBLE_MS * speed.value, MESSAGE_KEPT_MS);
  const flightMs = isPaused.value ? FLIGHT_MS : Math.max(FLIGHT_MS, stretchedMs);
  if (isResting.value) return null;
  const dots = messages.value.flatMap(({ from, to, kind, sentMs }) => {
    const progress = (nowMs.value - sentMs) / flightMs;
    const sender = members.value.find(({ name }) => name === from);
    const isGone = !sender || !members.value.some(({ name }) => name === to);
    if (isGone || progress > (sender.cutFrom.includes(to) ? 0.5 : 1)) return [];
    return [{ kind, point: between(from, to, COVERED + progress * (1 - 2 * COVERED)) }];
  });
  return (
    <div class={isPaused.value ? "messages" : "messages moving"}>
      {dots.map(({ kind, point }) => (
        <i class={`message ${kind}`} style={styleAt(point)} />
      ))}
    </div>
  );
}

export function Picture() {
  const links = members.value.flatMap(({ name, cutFrom }, at) =>
    members.value
      .slice(at + 1)
      .map((other) => ({ a: name, b: other.name, isCut: cutFrom.includes(other.name) })),
  );
  // Of four members, the diagonals have the same middle, so their buttons stand beside it.
  const middle = members.value.length === 4 ? 0.42 : 0.5;
  return (
    <div class="picture" data-size={members.value.length}>
      <svg aria-hidden="true" viewBox="0 0 100 100" preserveAspectRatio="none">
        {links.map(({ a, b, isCut }) => (
          <Line a={a} b={b} kind={isCut ? "cut" : ""} />
        ))}
        <ClientLinks />
      </svg>
      {terminals.value.map((terminal) => (
        <Client terminal={terminal} />
      ))}
      {isWriting.value && (
        <small class="writer muted" style={styleAt(placeOf(TOOLS_HOST))}>
          {t("writer")}
        </small>
      )}
      {members.value.map((member) => (
        <Member key={member.name} member={member} />
      ))}
      {links.map(({ a, b, isCut }) => {
        const label = t(isCut ? "Mend the link {a}–{b}" : "Cut the link {a}–{b}", { a, b });
        return (
          <button
            key={a + b}
            class={isCut ? "link cut" : "link"}
            style={styleAt(between(a, b, middle))}
            title={label}
            aria-label={label}
            onClick={() => void act("link", a, b)}
          >
            <Icon name="scissors" />
          </button>
        );
      })}
      <Messages />
    </div>
  );
}

export function Legend() {
  const kinds = ["entry", "confirmation", "vote", "heartbeat"] as const;
  return (
    <p class="legend muted">
      <span>
        <i class="timer" />
        {t("election timer")}
      </span>
      <span class="without-motion">{t("Messages are shown while the time is paused")}</span>
      {isResting.value && t("Messages are hidden to save power, until you move the pointer")}
      {!isResting.value &&
        kinds.map((kind) => (
          <span>
            <i class={`message ${kind}`} />
            {t(kind)}
          </span>
        ))}
    </p>
  );
}
