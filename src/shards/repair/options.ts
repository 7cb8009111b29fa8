import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { MemberConfig } from "../../replica/config.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Control } from "../node/control.ts";
import type { Layout } from "../protocol/layout.ts";
import type { GroupFiles } from "../store/group-files.ts";

/** The part of `ShardNodeOptions` that checks and rebuilds use. */
export interface GroupRepairOptions {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly memberId: bigint;
  readonly layout: Layout;
  readonly files: GroupFiles;
  readonly control: () => Control;
  readonly host: () => KeySpaceHost;
  readonly isReachable: (member: bigint) => boolean;
  readonly onFatal: (error: Error) => void;
}
