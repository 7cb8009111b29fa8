/**
 * A member inside your process: `import { startMember } from "skeindb"`. See
 * docs/guides/embedding.md.
 */
export { startMember } from "./embed/embedded-member.ts";
export type { EmbeddedMember } from "./embed/embedded-member.ts";
export type { FlagValue, LogEntry, MemberOptions } from "./embed/options.ts";
export type { LocalClientOptions } from "./member/local-client.ts";
export type { MemberStatus } from "./member/member.ts";
export { StartError } from "./replica/start-error.ts";
