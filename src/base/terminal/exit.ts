/** Exit codes, the same as etcdctl's; scripts rely on them. */
export const Exit = {
  ok: 0,
  error: 1,
  badConnection: 2,
  badInput: 3,
  badFeature: 4,
  /** Ours: `check` finds a loss likely, but cannot prove it. etcdctl uses the codes up to 6. */
  inDoubt: 7,
  /** Ours: `check` has found no damage, but cannot rule a loss out. */
  inconclusive: 8,
  badArgs: 128,
} as const;
export type Exit = (typeof Exit)[keyof typeof Exit];

/** Thrown to end the tool with `Error: <message>` on standard error and this exit code. */
export class ToolError extends Error {
  override readonly name = "ToolError";
  readonly exitCode: number;

  constructor(exitCode: number, message: string, options?: ErrorOptions) {
    super(message, options);
    this.exitCode = exitCode;
  }
}
