// Decides which URLs a caller may make this member dial. The member gives its password to any
// server that asks for it there, and that password opens all clusters.
//
// The root role here proves nothing. A wiped primary has no users, so a stranger can call it
// without a login, or create users and log in. A new URL therefore needs evidence of the password.
import { copyOf } from "../base/span.ts";
import type { Platform } from "../platform/platform.ts";
import type { MemberAddRequest } from "../proto/gen/etcdserverpb.ts";
import { toBase64 } from "../proto/json/base64.ts";
import type { RemoteCredentials } from "../replica/config.ts";
import type { Handler } from "../rpc/call.ts";
import { type CallId, Code } from "../rpc/rpc.ts";
import { memberId } from "../state/membership/identity.ts";
import type { ClusterMember } from "../state/membership/membership.ts";
import type { Context } from "./context.ts";

/** The metadata with the `proofOf` the URLs that a call of another cluster names. */
export const URL_PROOF = "skein-url-proof";

/** Why a member does not take the URLs of a call. */
export const UNPROVEN =
  "these URLs could obtain the password of this cluster's members, but the cluster has no " +
  "enabled login for their --federation-user and that password";

/**
 * Shows that a holder of the password has named `urls`; null without a password. Send it only to a
 * server that may have the password.
 */
export function proofOf(
  platform: Platform,
  credentials: RemoteCredentials,
  urls: readonly string[],
): string | null {
  const password = passwordOf(credentials);
  if (password === null) return null;
  const digest = platform.crypto.newSha256();
  digest.update(new TextEncoder().encode(JSON.stringify([URL_PROOF, password, urls])));
  return toBase64(digest.finish());
}

/** True if the call proves that it knows this member's password, or if the member has none. */
export function isProven(context: Context, callId: CallId, urls: readonly string[]): boolean {
  const { credentials } = context.config.federation;
  if (credentials.user === "") return true;
  const proof = context.host.dispatcher.sink.metadata(callId, URL_PROOF);
  return proof !== undefined && proof === proofOf(context.platform, credentials, urls);
}

/**
 * Finds out whether the member may dial the URLs of a call that has the root role. That is so if it
 * knows them already, if the call `isProven`, or if this cluster's users accept the member's
 * password and so are the federation's own. `done` may run at once, and never after the call's end.
 */
export function checkUrls(
  context: Context,
  callId: CallId,
  urls: readonly string[],
  done: (mayDial: boolean) => void,
): void {
  const { platform, config, host, state } = context;
  const { credentials, standbyOf } = config.federation;
  const known = [
    ...standbyOf,
    ...(state.stored?.fence?.urls ?? []),
    ...(state.shared?.sites.flatMap((site) => site.urls) ?? []),
  ];
  if (urls.every((url) => known.includes(url)) || isProven(context, callId, urls))
    return done(true);
  const account = host.authStore.isEnabled ? host.authStore.account(credentials.user) : null;
  const password = passwordOf(credentials);
  if (account === null || password === null) return done(false);
  platform.crypto.passwords.verify(password, account.passwordHash, (matches) => {
    if (host.service.isLive(callId)) done(matches === true);
  });
}

/**
 * Puts `checkUrls` before the handler of MemberAdd or MemberUpdate. A stranger's member would get
 * the seed, and could name further URLs through the log.
 */
export function checkingPeerUrls(context: Context, usual: Handler): Handler {
  const { calls } = context.host.dispatcher;
  const message = `skein: ${UNPROVEN}. Enable it first`;
  return {
    cancel: (callId) => usual.cancel?.(callId),
    request: (callId, bytes, start, end) => {
      const copy = copyOf(bytes, start, end);
      const request = calls.find(callId)!.method.decode(copy, 0, copy.length);
      checkUrls(context, callId, (request as MemberAddRequest).peerURLs, (mayDial) => {
        if (mayDial) usual.request!(callId, copy, 0, copy.length);
        else calls.finish(callId, Code.failedPrecondition, message);
      });
    },
  };
}

/**
 * Why a cluster without the federation's data takes no seed, or null. A member with only a
 * certificate cannot check who adds a member, and a wiped cluster serves anyone until it is fenced.
 * So only the flags can say which members may get the seed.
 */
export function seedRefusal({ platform, config, host, state }: Context): string | null {
  const { user, certFile } = config.federation.credentials;
  if (state.shared !== undefined || user !== "" || certFile === "") return null;
  const listed = config.initialCluster.flatMap(({ peerUrls }) => peerUrls);
  // With discovery the flags list no members, but the id of a founder follows from its URLs.
  const isExpected = ({ id, peerUrls }: ClusterMember): boolean =>
    peerUrls.every((url) => listed.includes(url)) ||
    id === memberId(platform.crypto, peerUrls, config.initialClusterToken);
  const stranger = host.membership.list().find((member) => !isExpected(member));
  if (stranger === undefined) return null;
  const id = stranger.id.toString(16);
  // Without a fence, this is an empty standby, which takes no command.
  const remedy =
    state.stored?.fence === undefined
      ? "Start the members on empty data directories"
      : `Run skeinctl member remove ${id}`;
  return (
    `member ${id} at ${stranger.peerUrls.join(",")} would get the primary's data, but any client ` +
    `may have added it. ${remedy}; or restart the members with an --initial-cluster that lists it`
  );
}

function passwordOf({ readPassword }: RemoteCredentials): string | null {
  try {
    return readPassword?.() ?? null;
  } catch {
    // The next login reports that the file is unreadable.
    return null;
  }
}
