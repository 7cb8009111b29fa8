/** The address: `#/view?name=value`. It holds all that is needed to link to what is shown. */
import { computed, signal } from "@preact/signals";
import { useLayoutEffect } from "preact/hooks";

const USER_STAMP_KEY = "skein.history";
/** Marks the history entries of the current user. `startOver` replaces it. */
const userStamp = sessionStorage.getItem(USER_STAMP_KEY) ?? "";

/** Stamps the current history entry. If another user made it, it loses its parameters. */
function claimEntry(): void {
  const isForeign = history.state !== null && history.state !== userStamp;
  history.replaceState(userStamp, "", isForeign ? location.hash.split("?")[0] : null);
}
claimEntry();
// It also fires for a new entry, and always before `hashchange`.
addEventListener("popstate", claimEntry);

const hash = signal(location.hash);
/** The question to ask before work is dropped; null if there is no such work. */
let warning: string | null = null;

addEventListener("hashchange", () => {
  if (location.hash === hash.peek() || mayLeave()) hash.value = location.hash;
  else history.pushState(userStamp, "", hash.peek());
});
addEventListener("beforeunload", warnOfUnload);

function warnOfUnload(event: Event): void {
  if (warning !== null) event.preventDefault();
}

/** Loads the current view again, without its parameters. Unfinished work is dropped unasked. */
export function startOver(): void {
  removeEventListener("beforeunload", warnOfUnload);
  document.body.hidden = true;
  sessionStorage.setItem(USER_STAMP_KEY, String(Date.now()));
  history.replaceState(null, "", link(view.peek()));
  location.reload();
}

/** While `question` is set, the user must confirm it to change the address or to close the tab. */
export function useLeaveWarning(question: string | false): void {
  useLayoutEffect(() => {
    if (question === false) return undefined;
    warning = question;
    return () => (warning = null);
  });
}

export function hasUnfinishedWork(): boolean {
  return warning !== null;
}

/** Asks the user if there is unfinished work. Call it before anything else that drops such work. */
export function mayLeave(): boolean {
  if (warning !== null && !confirm(warning)) return false;
  // One action of the user may come here twice. Work that goes on renews the warning when it draws.
  warning = null;
  return true;
}

export const view = computed(() => /^#\/(\w+)/.exec(hash.value)?.[1] ?? "overview");
const query = computed(() => new URLSearchParams(hash.value.replace(/^[^?]*/, "")));

/** A parameter of the address; empty if it is absent. */
export function param(name: string): string {
  return query.value.get(name) ?? "";
}

/** The address of a view. Empty parameters are left out. */
export function link(to: string, params: Record<string, string> = {}): string {
  const given = Object.entries(params).filter(([, value]) => value !== "");
  const text = new URLSearchParams(given).toString().replaceAll("%2F", "/");
  return `#/${to}${text === "" ? "" : `?${text}`}`;
}

/** Changes parameters of the current view. `replace` is for filters, which drop no work. */
export function setParams(params: Record<string, string>, how: "push" | "replace" = "push"): void {
  const address = link(view.value, { ...Object.fromEntries(query.value), ...params });
  if (address === hash.peek() || (how === "push" && !mayLeave())) return;
  history[how === "push" ? "pushState" : "replaceState"](userStamp, "", address);
  hash.value = location.hash;
}
