import { HAS_SIGNALS } from "../../platform/node/system.ts";

/** For each fault: its key, its name on the screen, and the state of a member that has it. */
export const FAULTS = {
  kill: { key: "k", verb: "kill", state: "killed" },
  freeze: { key: "f", verb: "freeze", state: "frozen" },
  cut: { key: "c", verb: "cut off", state: "cut off" },
  stop: { key: "s", verb: "stop", state: "stopped" },
} as const;
/** What a key can do to a member. */
export type Fault = keyof typeof FAULTS;
/** The faults that this system can inject. Without signals, a process can only be killed. */
export const OFFERED_FAULTS: readonly Fault[] = HAS_SIGNALS
  ? ["kill", "freeze", "cut", "stop"]
  : ["kill", "cut"];
