// How a member that cannot serve tells a client to use another member
// (docs/design/failover.md#redirects).

/** With this metadata key, a client declares that it repeats a call after `isRedirect`. */
export const REDIRECTS_KEY = "skein-redirects";

const ENDING = "; the request had no effect here, so try another member";

/** The text of the status that sends a client elsewhere for `cause`. */
export function redirectText(cause: string): string {
  return `skein: ${cause}${ENDING}`;
}

/** True for the text of such a status. The call has had no effect, and never will. */
export function isRedirect(message: string): boolean {
  return message.startsWith("skein: ") && message.endsWith(ENDING);
}

/** A status's text without the promise and the advice of a redirect, which concern one attempt. */
export function withoutRedirect(message: string): string {
  return message.replace(ENDING, "");
}
