/** What the suite gives to each scenario. */
export interface Setting {
  /** A new directory, which the suite removes afterwards. */
  readonly dir: string;
  /** A directory that all scenarios of a run share, for what takes long to install. */
  readonly sharedDir: string;
  /** The path of a Node that was built for musl, from the option `--musl-node`. */
  readonly muslNode: string | undefined;
}

/** One check of the suite `platforms`. */
export interface Scenario {
  readonly name: string;
  /** CI runs it. It must then take only a few seconds, and download nothing. */
  readonly isInCi?: true;
  /** Returns the reason why this machine cannot run it, if there is one. */
  readonly whyNot?: (setting: Setting) => string | undefined;
  /** Rejects if the check fails. */
  readonly run: (setting: Setting) => Promise<void>;
}
