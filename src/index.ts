// The public API of the package `skein`.

// For users: one member inside this process.
export { startMember } from "./member/start.ts";
export type { StartOptions } from "./member/start.ts";
export type { Member, MemberStatus } from "./member/member.ts";
export type { MemberConfig } from "./replica/config.ts";
export type { TlsConfig } from "./platform/tls.ts";
export { httpUrl, memberConfig } from "./replica/config.ts";
export { StartError } from "./replica/start-error.ts";

// For builders: the seams, to run a member in a world of your own.
export type { Platform } from "./platform/platform.ts";
