// The reasons why a member should not be given the leadership, as it reports them to its leader.

const PLAIN_TEXTS = {
  corrupt: "it has the alarm CORRUPT",
  "held-back": "it has just given up the leadership on request",
  "backing-off": "its last leadership was short",
  behind: "it has not applied the log in time",
  unknown: "it reports a problem that this version does not know",
} as const;
const UNREACHED = "unreached:";
const REFUSES = "refuses:";
const WITH_ARGUMENT = /^(unreached:[\da-f]{1,16}|refuses:\w{1,64})$/u;

/**
 * One reason, in the form in which it travels. Equal reasons are equal strings on all members.
 * `unreached:` is followed by a member's id in hexadecimal, and `refuses:` by a `Refusal.name`.
 */
export type TransfereeProblem =
  | keyof typeof PLAIN_TEXTS
  | `${typeof UNREACHED}${string}`
  | `${typeof REFUSES}${string}`;

/** The problem of a member that does not reach member `id`. */
export function unreachedProblem(id: bigint): TransfereeProblem {
  return `${UNREACHED}${id.toString(16)}`;
}

/** The problem of a member that has the `Refusal` with this name. */
export function refusalProblem(name: string): TransfereeProblem {
  return `${REFUSES}${name}`;
}

/** The body of a member's answer, which has one line for each problem. */
export function writeProblems(problems: readonly TransfereeProblem[]): string {
  return problems.map((problem) => `${problem}\n`).join("");
}

/** The problems in the body of an answer. A line of another version still counts, as `unknown`. */
export function readProblems(body: Uint8Array): readonly TransfereeProblem[] {
  const lines = new TextDecoder().decode(body).split("\n");
  return lines.filter((line) => line !== "").map((line) => (isProblem(line) ? line : "unknown"));
}

/** A clause about the member that has `problem`, for the log. */
export function describeProblem(problem: TransfereeProblem): string {
  if (isPlain(problem)) return PLAIN_TEXTS[problem];
  return problem.startsWith(UNREACHED)
    ? `it does not reach member ${problem.slice(UNREACHED.length)}`
    : `it refuses requests with ${problem.slice(REFUSES.length)}`;
}

function isProblem(text: string): text is TransfereeProblem {
  return isPlain(text) || WITH_ARGUMENT.test(text);
}

function isPlain(text: string): text is keyof typeof PLAIN_TEXTS {
  return Object.hasOwn(PLAIN_TEXTS, text);
}
