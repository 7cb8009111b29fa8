import type { MemberConfig } from "../../replica/config.ts";
import { EMULATED_VERSION } from "../../state/membership/emulated-version.ts";

/** What the banner contains. */
export interface BannerOptions {
  readonly version: string;
  readonly config: MemberConfig;
  /** The client URLs, with the ports that are really used. */
  readonly clientUrls: readonly string[];
  /**
   * True when npm has started the server. Then skeinctl is not on the path, but a script of the
   * package.
   */
  readonly fromNpm: boolean;
}

/** A URL to connect to; one that stands for all interfaces cannot be used for that. */
function reachable(url: string): string {
  return url.replace(/\/\/(0\.0\.0\.0|\[::\]|localhost)(?=:)/, "//127.0.0.1");
}

/** A few lines for the person who has started the server: what runs where, and commands to try. */
export function bannerText({ version, config, clientUrls, fromNpm }: BannerOptions): string {
  const endpoint = reachable(clientUrls[0] ?? "");
  const isDefault = endpoint === "http://127.0.0.1:2379";
  const where = isDefault ? "" : `--endpoints=${endpoint} `;
  const tool = fromNpm ? "npm run -s skeinctl -- " : "skeinctl ";
  return `
Skein ${version} runs as member "${config.name}" and speaks as etcd ${EMULATED_VERSION}.
  clients  ${clientUrls.join(", ")}
  data     ${config.dataDir}
  stop     Ctrl-C

Try in another terminal:
  ${tool}${where}put greeting hello
  ${tool}${where}get greeting
  etcdctl ${where}get greeting     (any etcd client of API version 3 works)

`;
}
