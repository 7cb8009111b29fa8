// The commands that etcdctl had until 3.5 and that work on files. They run skeinutl's code.
import { ToolError } from "../../../base/terminal/exit.ts";
import { FlagSet } from "../../common/flags.ts";
import { fromByteString, toByteString } from "../../../base/text.ts";
import { DEFRAG } from "../../utl/command/defrag.ts";
import { RESTORE } from "../../utl/command/snapshot-restore.ts";
import { STATUS } from "../../utl/command/snapshot-status.ts";
import { toolErrorOf } from "../../../offline/failure.ts";
import { withKeys } from "../../utl/keys.ts";
import { realWorld } from "../../utl/program.ts";
import {
  type Command as UtlCommand,
  type Invocation as UtlInvocation,
  refuseAmbiguousDirs,
  TIMEOUT_FLAG,
} from "../../utl/invocation.ts";
import { applyEnvironment, decodedEnvironment } from "../command/environment.ts";
import type { Command, Invocation } from "../io.ts";

/** Runs code of skeinutl with skeinctl's flags and streams. @throws ToolError if it fails. */
export async function asUtl<T>(
  { args, flags, io }: Invocation,
  run: (invocation: UtlInvocation) => Promise<T>,
): Promise<T> {
  const utlFlags = new FlagSet([...flags.specs, TIMEOUT_FLAG], () => true);
  for (const { name } of flags.specs) {
    if (flags.changed(name)) utlFlags.set(name, flags.shown(name));
  }
  const world = {
    ...realWorld(),
    out: (text: string) => io.out(toByteString(text)),
    err: (text: string) => io.err(toByteString(text)),
    isTerminal: io.isTerminal,
    env: decodedEnvironment(io),
  };
  try {
    refuseAmbiguousDirs(utlFlags, world);
    return await run({
      // Only paths are read here. Other commands have keys as arguments, which need not be text.
      get args() {
        return args.map(fromByteString);
      },
      flags: utlFlags,
      world,
    });
  } catch (error) {
    const { exitCode, message } = toolErrorOf(error);
    throw new ToolError(exitCode, toByteString(message));
  }
}

function runOffline(command: UtlCommand, invocation: Invocation): Promise<number> {
  applyEnvironment(invocation.flags, invocation.io);
  return asUtl(invocation, command.run!);
}

function adapted(command: UtlCommand): Command {
  const { children: _children, load: _load, ...description } = command;
  return {
    ...description,
    summary: `${command.summary}, as skeinutl does`,
    run: (invocation) => runOffline(command, invocation),
  };
}

/** The command `snapshot restore`. */
export const SNAPSHOT_RESTORE = adapted(withKeys(RESTORE));
/** The command `snapshot status`. */
export const SNAPSHOT_STATUS = adapted(withKeys(STATUS));

/** Runs `defrag --data-dir`. */
export function defragOffline(invocation: Invocation): Promise<number> {
  return runOffline(withKeys(DEFRAG), invocation);
}
