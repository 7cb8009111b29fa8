import { httpUrl } from "../../../replica/config.ts";
import type { Note } from "./note.ts";
import type { Settings } from "./settings.ts";

const FLAG_PAIRS = [
  ["listen-peer-urls", "initial-advertise-peer-urls"],
  ["listen-client-urls", "advertise-client-urls"],
] as const;

/**
 * As in etcd, a member that listens on 0.0.0.0 advertises the default route's address instead of
 * the default URL. Adds a line to `notes` for each replaced URL.
 */
export function withDefaultHost(
  given: Settings,
  findHost: () => string | null,
  notes: Note[],
): Settings {
  let settings = given;
  for (const [listen, advertise] of FLAG_PAIRS) {
    const address = given.urls(listen)[0]?.address;
    if (address?.kind !== "tcp" || address.host !== "0.0.0.0" || given.isChanged(advertise))
      continue;
    const isPeer = listen === "listen-peer-urls";
    // Without a configuration file, a missing --advertise-client-urls is an error.
    if (!isPeer && given.file === "" && !given.isSet(advertise)) continue;
    const host = findHost();
    if (host === null) continue;
    const url = httpUrl(host, address.port);
    settings = settings.with(advertise, [url]);
    if (isPeer && !given.isChanged("initial-cluster")) {
      settings = settings.with("initial-cluster", `${given.text("name")}=${url.text}`);
    }
    notes.push({ level: "info", message: "detected default host for advertise", fields: { host } });
  }
  return settings;
}
