import { panic } from "../../src/base/assert.ts";
import { lossyText, toByteString } from "../../src/base/text.ts";
import { maskControls } from "../../src/base/terminal/escape.ts";
import { ToolError } from "../../src/base/terminal/exit.ts";
import { rootCommand } from "../../src/cli/ctl/command/root.ts";
import { splitWords } from "../../src/cli/ctl/command/txn-language.ts";
import type { Command, Io } from "../../src/cli/ctl/io.ts";
import { runCtl } from "../../src/cli/ctl/run.ts";
import { ProcessClock } from "../../src/sim/world/process-clock.ts";
import { withoutProgram } from "../shared/actions.ts";
import type { Hint, TerminalLine, TerminalView } from "../shared/view.ts";
import type { Cluster } from "./cluster.ts";
import { faultOf, hint, isEndless, mistakeIn, requestOf } from "./hints.ts";
import { mistakeInTxn, unknownCommand } from "./suggestions.ts";
import { CLIENT_PORT, type World } from "./world.ts";

/** The commands of skeinctl that the playground has. `build.ts` leaves the others out. */
const COMMANDS = "put get del txn watch lease lock compaction member endpoint help options".split(
  " ",
);
/** The screen keeps this many lines, and this much of each. */
const LINES_MAX = 200;
const SHOWN_CHARS_MAX = 1000;
/** Further lines that are typed while a command runs are refused. */
const TYPED_AHEAD_MAX = 20;
/** A running command looks for a broken member at this interval. */
const FAULT_CHECK_MS = 1000;
/** The version is not shown, because the command `version` is left out. */
const NO_VERSION = "";

/** Loads skeinctl's code. A lazy import during a run would take real time. */
export async function loadCommands(): Promise<Command> {
  await import("../../src/cli/ctl/remedies.ts");
  const root = rootCommand(NO_VERSION, COMMANDS);
  return { ...root, children: await Promise.all(root.children!.map(loadCommand)) };
}

/** `build.ts` leaves out the subcommands that load on their own, such as `member provision`. */
async function loadCommand(placeholder: Command): Promise<Command> {
  const command = (await placeholder.load?.()) ?? placeholder;
  const children = command.children?.filter((child) => child.load === undefined);
  return children === undefined ? command : { ...command, children };
}

/** One run of skeinctl. */
interface Process {
  readonly clock: ProcessClock;
  /** Set if the command handles SIGINT itself. */
  interruption: AbortController | null;
  /** Set while the command waits for a line. */
  reader: ((line: string) => void) | null;
  /** True while only Ctrl-C would end the command. */
  isEndless: boolean;
}

/** A shell on a simulated host, which runs skeinctl's own code. */
export class Terminal {
  readonly #world: World;
  readonly #cluster: Cluster;
  readonly #name: string;
  readonly #root: Command;
  readonly #lines: TerminalLine[] = [];
  /** As in a shell, an unread line becomes the next command, unless the running one is endless. */
  #typed: { readonly members: readonly string[]; readonly text: string }[] = [];
  #process: Process | null = null;

  constructor(world: World, cluster: Cluster, name: string, root: Command) {
    this.#world = world;
    this.#cluster = cluster;
    this.#name = name;
    this.#root = root;
  }

  /** Enters a line. If it is a command, it goes to `members`, unless it has `--endpoints`. */
  type(members: readonly string[], text: string): void {
    if (this.#process?.isEndless || this.#typed.length >= TYPED_AHEAD_MAX) {
      return this.#hint(hint("Busy. Press Ctrl-C, then type this again: {text}", { text }));
    }
    if (this.#process?.reader === null) this.#hint(hint("Busy. This runs next: {text}", { text }));
    this.#typed.push({ members, text });
    this.#takeLine();
  }

  /** Ctrl-C. A command that handles it, such as `lock`, ends only at the second one. */
  interrupt(): void {
    if (this.#process === null) return;
    const { interruption } = this.#process;
    this.#process.isEndless = false;
    this.#typed = [];
    this.#print("input", "^C");
    if (interruption === null || interruption.signal.aborted) this.#exit();
    else interruption.abort();
  }

  /** Ends the command without giving it a chance to clean up. */
  crash(): void {
    if (this.#process === null) return;
    this.#typed = [];
    this.#print("error", "Killed");
    this.#exit();
  }

  view(): TerminalView {
    const state = this.#process === null ? "idle" : this.#process.reader ? "reading" : "running";
    return { name: this.#name, state, lines: [...this.#lines] };
  }

  #takeLine(): void {
    const process = this.#process;
    if (this.#typed.length === 0 || process?.reader === null) return;
    const { members, text } = this.#typed.shift()!;
    if (process === null) return void this.#run(members, text);
    this.#print("input", text);
    const prompt = this.#lines.findLast(({ kind }) => kind === "output")?.text ?? "";
    const mistake = mistakeInTxn(text, prompt, this.#root);
    if (mistake !== null) {
      this.#hint(mistake, "error");
      return this.#takeLine();
    }
    process.reader?.(`${toByteString(text)}\n`);
    process.reader = null;
  }

  async #run(members: readonly string[], text: string): Promise<void> {
    const clock = new ProcessClock(this.#world.clock);
    const process: Process = { clock, interruption: null, reader: null, isEndless: false };
    this.#process = process;
    this.#world.contacts.delete(this.#name);
    this.#print("input", `${members.length === 1 ? members[0] : ""}$ ${text}`);
    try {
      const line = withoutProgram(text);
      const words = splitWords(toByteString(line));
      const refusal =
        mistakeIn(line, requestOf(line, this.#root)) ?? refusalOf(words.map(lossyText), this.#root);
      if (refusal !== null) this.#hint(refusal, "error");
      else if (text.trim() !== "") await this.#execute(process, line, argvOf(words, members));
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
      this.#print("error", `Error: ${error.message}`);
    }
    if (this.#process === process) this.#exit();
  }

  /** Runs skeinctl, and explains a long wait, a failure or an empty answer. */
  async #execute(process: Process, line: string, argv: readonly string[]): Promise<void> {
    const request = requestOf(line, this.#root);
    process.isEndless = isEndless(request);
    if (process.isEndless) for (const { text } of this.#typed.splice(0)) this.type([], text);
    const endpoints = argv.filter((word, at) => `${argv[at - 1]}${word}`.includes("--endpoints"));
    const targets = endpoints.join(" ").match(/\bm\d(?=:)/g) ?? [];
    let explained: Hint | null = null;
    const explainFault = (): void => {
      const fault = faultOf(targets, this.#cluster.members());
      if (fault !== null && fault.text !== explained?.text) this.#hint(fault);
      explained = fault;
      process.clock.startTimer(FAULT_CHECK_MS, explainFault);
    };
    process.clock.startTimer(FAULT_CHECK_MS, explainFault);
    const startMs = this.#world.nowMs;
    const exitCode = await runCtl(argv, this.#ioOf(process), NO_VERSION, this.#root);
    // A command that took no time has not asked a member.
    if (this.#process !== process || this.#world.nowMs === startMs) return;
    if (exitCode !== 0) return explainFault();
    const { kind, text } = this.#lines.findLast((each) => each.kind !== "hint")!;
    if (request.name === "get" ? kind !== "output" : request.name === "del" && text === "0") {
      this.#hint(hint('No such key. To list all keys, type: get "" --prefix'));
    }
  }

  /** The process gets no more callbacks, and the members see its connections break. */
  #exit(): void {
    this.#process?.clock.die();
    this.#process = null;
    this.#world.net.crash(this.#name);
    this.#takeLine();
  }

  #ioOf(process: Process): Io {
    const { clock } = process;
    const printer = (kind: "output" | "error") => (bytes: string) => {
      if (this.#process === process && bytes !== "") this.#print(kind, lossyText(bytes));
    };
    return {
      out: printer("output"),
      err: (bytes) =>
        printer("error")(
          bytes.replace(/^.*\n/gm, (line) => (advisesWhatIsLeftOut(line) ? "" : line)),
        ),
      isTerminal: false,
      isReadByPerson: true,
      env: {},
      clientPlatform: this.#world.platformOf(this.#name, clock),
      readLine: () =>
        new Promise((resolve) => {
          process.reader = resolve;
          this.#takeLine();
        }),
      readAll: () => Promise.resolve(""),
      promptSecret: () => Promise.resolve(""),
      sleep: (delayMs) => new Promise((resolve) => void clock.startTimer(delayMs, resolve)),
      nowMs: () => clock.monotonicMs(),
      wallMs: () => clock.wallMs(),
      newFile: () => panic("no command of the playground writes a file"),
      runProgram: () => Promise.resolve({ exitCode: 1, error: "the playground runs no programs" }),
      interruption: () => (process.interruption ??= new AbortController()).signal,
    };
  }

  #hint({ text, values }: Hint, kind: "hint" | "error" = "hint"): void {
    const masked = Object.entries(values).map(([name, value]) => [name, maskControls(value)]);
    this.#lines.push({ kind, text, values: Object.fromEntries(masked) });
    this.#lines.splice(0, this.#lines.length - LINES_MAX);
  }

  #print(kind: "input" | "output" | "error", text: string): void {
    this.#world.note(`${this.#name}: ${text}`);
    for (const line of text.replace(/\n$/, "").split("\n").slice(-LINES_MAX)) {
      const shown = line.length > SHOWN_CHARS_MAX ? `${line.slice(0, SHOWN_CHARS_MAX)}…` : line;
      this.#lines.push({ kind, text: maskControls(shown.replaceAll("\t", "  ")) });
    }
    this.#lines.splice(0, this.#lines.length - LINES_MAX);
  }
}

/** Why the first word is no command here, and what may have been meant. Null if it is one. */
function refusalOf(words: readonly string[], root: Command): Hint | null {
  const [word = ""] = words;
  if (word.startsWith("-") || COMMANDS.some((name) => name.startsWith(word))) return null;
  return unknownCommand(words, root, isLeftOut(word));
}

/** True for a command that only the installed skeinctl has. */
function isLeftOut(word: string | undefined): boolean {
  const { children = [] } = rootCommand(NO_VERSION);
  return children.some(({ name }) => name === word && !COMMANDS.includes(name));
}

/** True for advice to start or name a server, or to run a missing command. */
function advisesWhatIsLeftOut(text: string): boolean {
  return (
    /^Start a server|^Check the address|--enable-v2|`tree`/.test(text) ||
    isLeftOut(/^Run 'skeinctl (\w+)/.exec(text)?.[1])
  );
}

function argvOf(words: readonly string[], members: readonly string[]): readonly string[] {
  // The command `help` would load subcommands that are left out.
  if (words[0] === "help") return ["--help", ...words.slice(1)];
  // No file can be piped into a transaction here, so it always prompts for its lines.
  const all = words[0] === "txn" ? [...words, "--interactive"] : words;
  if (words.some((word) => word.startsWith("--endpoints"))) return all;
  return [`--endpoints=${members.map((name) => `${name}:${CLIENT_PORT}`).join(",")}`, ...all];
}
