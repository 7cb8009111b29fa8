/** How the server's process was started. */
export interface Launch {
  /** "skein", or "etcd" if the program stands in for etcd. */
  readonly name: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
  /** True if standard error is a terminal. */
  readonly isTerminal: boolean;
}

/**
 * True if a person has typed just `skein`, and so wants text instead of a JSON log. A terminal
 * alone does not show that: `docker run -t` has one, and etcd's tests read JSON from one.
 */
export function isStartedByHand({ name, args, env, isTerminal }: Launch): boolean {
  const hasVariables = Object.keys(env).some((variable) => variable.startsWith("ETCD_"));
  return name === "skein" && isTerminal && args.length === 0 && !hasVariables;
}
