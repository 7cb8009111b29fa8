/** The two command lines. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { computed } from "@preact/signals";
import { LINE_CHARS_MAX } from "../shared/actions.ts";
import type { TerminalView } from "../shared/view.ts";
import { act, isPaused, part } from "./driver.ts";
import { t } from "./text.ts";

/** The arrow keys reach this many earlier lines. */
const HISTORY_MAX = 50;
const EXAMPLES: Readonly<Record<string, string>> = { A: "put color blue", B: "watch color" };

const terminals = part("terminals");
const members = part("members");
/** A text, so that the terminals are not drawn again for each entry of the log. */
const memberNames = computed(() => members.value.map(({ name }) => name).join(" "));

function placeholderOf({ name, state }: TerminalView): string {
  if (state === "idle") return t("Try {example}, or help", { example: EXAMPLES[name] });
  if (state === "reading") return t("Type a line. An empty line ends a list.");
  return isPaused.value ? t("The time is paused.") : t("The command runs. Ctrl-C ends it.");
}

function Input({ terminal, member }: { terminal: TerminalView; member: string }) {
  const history = useRef({ lines: [] as string[], at: 0 }).current;
  const field = useRef<HTMLInputElement>(null);
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    const line = field.current!.value.slice(0, LINE_CHARS_MAX);
    if (line !== "") history.lines = [...history.lines, line].slice(-HISTORY_MAX);
    history.at = history.lines.length;
    field.current!.value = "";
    void act("type", terminal.name, member, line);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const input = field.current!;
    const hasSelection = input.selectionStart !== input.selectionEnd;
    if (event.ctrlKey && event.key === "c" && !hasSelection) void act("interrupt", terminal.name);
    const move = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (move === undefined) return;
    event.preventDefault();
    history.at = Math.min(Math.max(history.at + move, 0), history.lines.length);
    input.value = history.lines[history.at] ?? "";
  };
  return (
    <form onSubmit={onSubmit}>
      <input
        ref={field}
        class="mono"
        aria-label={t("Command in terminal {name}", { name: terminal.name })}
        placeholder={placeholderOf(terminal)}
        maxLength={LINE_CHARS_MAX}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        onKeyDown={onKeyDown}
      />
    </form>
  );
}

function Terminal({ terminal }: { terminal: TerminalView }) {
  const { name, state, lines } = terminal;
  const [wanted, setWanted] = useState("");
  const names = memberNames.value.split(" ");
  const member = names.includes(wanted) ? wanted : "";
  const screen = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => screen.current!.scrollTo(0, screen.current!.scrollHeight), [lines]);
  const title = t("Terminal {name}", { name });
  return (
    <section class="card terminal">
      <header>
        <h2 class="grow">{title}</h2>
        {state === "idle" ? (
          <select
            aria-label={t("Member for terminal {name}", { name })}
            value={member}
            onChange={(event) => setWanted(event.currentTarget.value)}
          >
            <option value="">{t("to any member")}</option>
            {names.map((each) => (
              <option value={each}>{t("to {name}", { name: each })}</option>
            ))}
          </select>
        ) : (
          <div class="tools">
            <button onClick={() => void act("interrupt", name)}>Ctrl-C</button>
            <button onClick={() => void act("crash", name)}>kill -9</button>
          </div>
        )}
      </header>
      <div class="screen mono" ref={screen} role="log" aria-label={title} tabIndex={0}>
        {lines.map(({ kind, text }) => (
          <div class={kind}>{text}</div>
        ))}
      </div>
      <Input terminal={terminal} member={member} />
    </section>
  );
}

export function Terminals() {
  return (
    <div class="terminals">
      {terminals.value.map((terminal) => (
        <Terminal key={terminal.name} terminal={terminal} />
      ))}
    </div>
  );
}
