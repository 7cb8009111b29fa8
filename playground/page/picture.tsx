/** The picture of the cluster: members, links, and the messages on their way. */
import { signal } from "@preact/signals";
import { Badge, type Tone } from "../../console/src/ui/basics.tsx";
import { Icon } from "../../console/src/ui/icon.tsx";
import { FLIGHT_MS, MESSAGE_KEPT_MS, type MemberView, type RaftView } from "../shared/view.ts";
import { act, isPaused, isResting, part, speed } from "./driver.ts";
import { t, type Text } from "./text.ts";

type Point = { readonly x: number; readonly y: number };

/** The centres of the cards in percent, as x and y in turn, by the number of members. */
const PLACES = [
  [],
  [50, 50],
  [20, 50, 80, 50],
  [50, 18, 81, 82, 19, 82],
  [19, 18, 81, 18, 81, 82, 19, 82],
  [50, 14, 83, 47, 73, 86, 27, 86, 17, 47],
];
/** The part of a link at each end that the cards may cover. */
const COVERED = 0.2;
/** A dot needs this much real time to be seen. In slow motion, it takes exactly its true time. */
const VISIBLE_MS = 360;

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
/** The member on which the buttons for faults act. */
export const chosenName = signal("m1");

export function chosenMember(): MemberView | undefined {
  return members.value.find(({ name }) => name === chosenName.value) ?? members.value[0];
}

function placeOf(name: string): Point {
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

function Log({ raft }: { raft: RaftView }) {
  return (
    <>
      <span class="log" aria-hidden="true">
        {raft.log.map(({ index, state, label }) => (
          <span class={`cell ${state}`} title={label}>
            {index < 1000 ? index : String(index).slice(-3)}
          </span>
        ))}
      </span>
      <span class="hidden">
        {t("Committed up to entry {commit}, applied up to {applied}.", {
          commit: raft.commitIndex,
          applied: raft.appliedIndex,
        })}
      </span>
      <span class="foot">
        <span title={t("The revision counts the changes of keys.")}>
          {t("rev {revision}", { revision: raft.revision })}
        </span>
        <span class="last mono">{raft.log.at(-1)?.label || t("(housekeeping)")}</span>
      </span>
    </>
  );
}

function Member({ member }: { member: MemberView }) {
  const { name, process, raft, isDiskHung, cutFrom } = member;
  const isUp = process === "running" && raft !== null;
  const [title, tone] = isUp ? ROLES[raft.role] : ([PROCESSES[process], "bad"] as const);
  const isCutOff = cutFrom.length > 0 && cutFrom.length === members.value.length - 1;
  return (
    <button
      class={`member ${isUp ? raft.role : "down"}`}
      style={styleAt(placeOf(name))}
      aria-pressed={chosenMember() === member}
      onClick={() => (chosenName.value = name)}
    >
      <span class="head">
        <strong>{name}</strong>
        <Badge tone={process === "running" && !isUp ? "plain" : tone}>{t(title)}</Badge>
        {raft && <small class="muted">{t("term {term}", { term: raft.term })}</small>}
      </span>
      {raft ? <Log raft={raft} /> : <small class="muted">{t("Its log is on its disk.")}</small>}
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
          <line
            class={isCut ? "cut" : ""}
            x1={placeOf(a).x}
            y1={placeOf(a).y}
            x2={placeOf(b).x}
            y2={placeOf(b).y}
          />
        ))}
      </svg>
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
  const states = ["uncommitted", "committed", "applied"] as const;
  return (
    <div class="legend muted">
      <p>
        <strong>{t("Messages")}</strong>
        <span class="without-motion">{t("are shown while the time is paused")}</span>
        {isResting.value && t("are hidden to save power, until you move the pointer")}
        {!isResting.value &&
          kinds.map((kind) => (
            <span>
              <i class={`message ${kind}`} />
              {t(kind)}
            </span>
          ))}
      </p>
      <p>
        <strong>{t("Log entries")}</strong>
        {states.map((state) => (
          <span>
            <i class={`cell ${state}`} />
            {t(state)}
          </span>
        ))}
      </p>
    </div>
  );
}
