/** What a visitor may have meant by a line that skeinctl does not understand. */
import { ToolError } from "../../src/base/terminal/exit.ts";
import { toByteString } from "../../src/base/text.ts";
import { nearest } from "../../src/cli/common/nearest.ts";
import { parseCompare } from "../../src/cli/ctl/command/txn-language.ts";
import type { Command } from "../../src/cli/ctl/io.ts";
import type { Hint } from "../shared/view.ts";
import { ASSIGNMENT, hint, joinWords, mistakeIn, requestOf } from "./hints.ts";

/** What a visitor means by the commands of shells, of Redis and of etcd's v2 API. */
const MEANINGS: readonly (readonly [RegExp, (args: string) => string])[] = [
  [/^(set|mk|update|write|add|create|insert)$/, (args) => `put ${args || "color blue"}`],
  [/^(ls|list|keys|dir|scan|tree)$/, (args) => `get ${args || '""'} --prefix`],
  [/^(rm|delete|remove|unset)$/, (args) => `del ${args || "color"}`],
  [/^(cat|read|show)$/, (args) => `get ${args || "color"}`],
  [/^(status|health|cluster-health|leader)$/, () => "endpoint status"],
];
const FAULTS = /^(kill|stop|crash|freeze|isolate|partition|heal|start|restart|reboot|shutdown)$/;
/** The target, key, operator and operand of `color == blue` or `version(color) > 0`. */
const COMPARISON = /^(?:(value|version|create|mod)\()?["']?(.+?)["']?\)? *(!=|[=<>])=? *(.*)/;

/** Applies the hints to a suggestion, so that it does not earn another hint when it is typed. */
function corrected(line: string, root: Command): string {
  const example = mistakeIn(line, requestOf(line, root))?.values["example"];
  return example ?? line;
}

/** The answer to a line whose first word is no command. `isLeftOut`: the real skeinctl has it. */
export function unknownCommand(words: readonly string[], root: Command, isLeftOut: boolean): Hint {
  const [word, ...args] = words;
  const lower = word.toLowerCase();
  if (FAULTS.test(lower)) return hint("To break or heal a member, click it in the picture.");
  if (/^(unlock|release)$/.test(lower)) {
    return hint("To release a lock, press Ctrl-C in the terminal that holds it.");
  }
  // The flags of other programs, as in `rm -rf`, mean nothing here.
  const operands = joinWords(args.filter((arg) => !/^-\D/.test(arg)));
  let line = MEANINGS.find(([pattern]) => pattern.test(lower))?.[1](operands);
  if (line === undefined && isLeftOut) {
    return hint("The playground lacks this command. Type help for a list.");
  }
  if (ASSIGNMENT.test(words.join(" "))) line ??= joinWords(["put", ...words]);
  const near = nearest(lower, root.children?.map(({ name }) => name) ?? []);
  line ??= near === undefined ? "help" : joinWords([near, ...args]);
  const meant = corrected(line, root);
  return hint(`Error: unknown command "{word}". Try '{meant}'.`, { word, meant });
}

/** What is wrong with a line that `txn` reads after `prompt`. It can then be typed again. */
export function mistakeInTxn(text: string, prompt: string, root: Command): Hint | null {
  const line = text.trim();
  if (line === "") return null;
  if (prompt === "compares:") return mistakeInComparison(line);
  const request = requestOf(line, root);
  if (request.name !== "" || !ASSIGNMENT.test(line)) return mistakeIn(line, request);
  return mistakeIn(`put ${line}`, requestOf(`put ${line}`, root));
}

function mistakeInComparison(line: string): Hint | null {
  try {
    parseCompare(toByteString(line));
    return null;
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    const [, target = "value", key = "color", operator = "=", operand = "blue"] =
      COMPARISON.exec(line) ?? [];
    const value = JSON.stringify(operand.replace(/^(["'])(.*)\1$/, "$2"));
    const example = `${target}(${JSON.stringify(key)}) ${operator} ${value}`;
    return hint("Type an empty line to end the comparisons, or one like: {example}", { example });
  }
}
