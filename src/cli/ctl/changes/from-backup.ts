// `--from` of the commands that list changes. Only that flag loads the state machine.

import { KeyValue } from "../../../client/key-value.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import type { RecordedChange } from "../../../offline/backup/read-changes.ts";
import { SOURCE_FLAGS } from "../../utl/backup/source.ts";
import type { Span } from "../../../offline/backup/span.ts";
import type { Invocation } from "../io.ts";
import { localTime } from "./times.ts";

/** A change in a cluster, a file or a backup. Only a backup has times. */
export interface Change extends Pick<RecordedChange, "type"> {
  readonly kv: KeyValue;
  readonly prevKv?: KeyValue | undefined;
  readonly time?: RecordedChange["time"];
}

/** The flags that `changesInBackup` reads. */
export const FROM_FLAGS: readonly FlagSpec[] = [
  ...SOURCE_FLAGS.map((spec) =>
    spec.name === "from" ? { ...spec, usage: `read a backup, with times: ${spec.usage}` } : spec,
  ),
  {
    name: "temp-dir",
    type: "string",
    fallback: "",
    usage: "with --from: scratch directory with room for the database (default: the system's)",
  },
];

/** True if the flags name a backup. @throws ToolError if they contradict each other. */
export function readsBackup(flags: FlagSet): boolean {
  const given = FROM_FLAGS.find(({ name }) => flags.changed(name));
  if (given === undefined) return false;
  if (!flags.changed("from")) throw new ToolError(Exit.badArgs, `--${given.name} needs --from`);
  if (flags.changed("snapshot"))
    throw new ToolError(Exit.badArgs, "give --from or --snapshot, not both");
  return true;
}

/** Reports the changes in `--from`, without any call to a cluster. @throws ToolError */
export async function changesInBackup(
  invocation: Invocation,
  span: Span,
  wants: (key: Uint8Array) => boolean,
  print: (change: Change) => void,
): Promise<void> {
  const { asUtl } = await import("../maintenance/offline.ts");
  const { listChanges } = await import("../../utl/backup/list-changes.ts");
  let hasBounds = false;
  const onChange = ({ type, kv, prevKv, time }: RecordedChange): void => {
    hasBounds ||= !time.isLive;
    print({ type, time, kv: new KeyValue(kv), prevKv: prevKv && new KeyValue(prevKv) });
  };
  await asUtl(invocation, (utl) => listChanges(utl, span, { wants, onChange }, localTime));
  if (hasBounds)
    invocation.io.err(
      "The backup received some changes late. It knows only the bounds of their times.\n",
    );
}
