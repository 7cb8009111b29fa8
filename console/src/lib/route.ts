/** The address: `#/view?name=value`. It holds all that is needed to link to what is shown. */
import { computed, signal } from "@preact/signals";

const hash = signal(location.hash);
addEventListener("hashchange", () => (hash.value = location.hash));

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

/** Changes parameters of the current view. */
export function setParams(params: Record<string, string>, how: "push" | "replace" = "push"): void {
  const address = link(view.value, { ...Object.fromEntries(query.value), ...params });
  history[how === "push" ? "pushState" : "replaceState"](null, "", address);
  hash.value = location.hash;
}
