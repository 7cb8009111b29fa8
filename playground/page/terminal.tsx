/** The two command lines. */
import { useLayoutEffect, useRef } from "preact/hooks";
import { computed, signal } from "@preact/signals";
import { LINE_CHARS_MAX } from "../shared/actions.ts";
import type { TerminalView } from "../shared/view.ts";
import { act, isPaused, part } from "./driver.ts";
import { t } from "./text.ts";

/** The arrow keys reach this many earlier lines. */
const HISTORY_MAX = 50;
const EXAMPLES: Readonly<Record<string, string>> = { A: "put color blue", B: "watch color" };

/** For each terminal, the member that gets its commands. Any member does if there is none. */
export const targets = signal<Readonly<Partial<Record<string, string>>>>({});

const terminals = part("terminals");
const members = part("members");
/** A text, so that the terminals are not drawn again for each entry of the log. */
const memberNames = computed(() => members.value.map(({ name }) => name).join(" "));

function placeholderOf({ name, state }: TerminalView): string {
  if (state === "idle") return t("Try {example}, or help", { example: EXAMPLES[name] });
  if (state === "reading") return t("Type a line. An empty line ends a list.");
  return isPaused.value ? t("The time is paused.") : t("The command runs. Ctrl-C ends it.");
}

/** The browser then shows the reason, and does not submit the form. */
function refuseLongLine(input: HTMLInputElement): void {
  const reason = t("A line may have up to {count} characters.", { count: LINE_CHARS_MAX });
  input.setCustomValidity(input.value.length > LINE_CHARS_MAX ? reason : "");
}

function Input({ terminal, member }: { terminal: TerminalView; member: string }) {
  const history = useRef({ lines: [] as string[], at: 0 }).current;
  const field = useRef<HTMLInputElement>(null);
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    const line = field.current!.value;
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
    refuseLongLine(input);
  };
  return (
    <form onSubmit={onSubmit}>
      <input
        ref={field}
        class="mono"
        aria-label={t("Command in terminal {name}", { name: terminal.name })}
        placeholder={placeholderOf(terminal)}
        onInput={(event) => refuseLongLine(event.currentTarget)}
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
  const wanted = targets.value[name] ?? "";
  const names = memberNames.value.split(" ");
  const member = names.includes(wanted) ? wanted : "";
  const screen = useRef<HTMLDivElement>(null);
  // A finished command is read from its error or else its beginning, and a watch at its end.
  useLayoutEffect(() => {
    const command = [...screen.current!.querySelectorAll<HTMLElement>(".input")].at(-1);
    const start =
      screen.current!.querySelector<HTMLElement>(".error:not(:has(~ .input))") ?? command;
    const top = state === "idle" && start ? start.offsetTop : screen.current!.scrollHeight;
    screen.current!.scrollTo(0, top);
  }, [lines, state]);
  const focusInput = (): void => {
    if (getSelection()?.isCollapsed) screen.current!.parentElement!.querySelector("input")!.focus();
  };
  const title = t("Terminal {name}", { name });
  return (
    <section class="card terminal">
      <header>
        <h2 class="grow">{title}</h2>
        {state === "idle" ? (
          <select
            aria-label={t("Member for terminal {name}", { name })}
            value={member}
            onChange={(event) =>
              (targets.value = { ...targets.value, [name]: event.currentTarget.value })
            }
          >
            <option value="">{t("to any member")}</option>
            {names.map((each) => (
              <option value={each}>{t("to {name}", { name: each })}</option>
            ))}
          </select>
        ) : (
          // These buttons vanish with the command, so the focus moves on.
          <div class="tools" onClick={focusInput}>
            <button onClick={() => void act("interrupt", name)}>Ctrl-C</button>
            <button onClick={() => void act("crash", name)}>kill -9</button>
          </div>
        )}
      </header>
      <div
        class="screen mono"
        ref={screen}
        role="log"
        aria-label={title}
        tabIndex={0}
        onClick={focusInput}
      >
        {lines.map((line) => (
          <div class={line.kind}>{"values" in line ? t(line.text, line.values) : line.text}</div>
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
