import { absolutePath } from "../../platform/node/system.ts";
import { addressOf, isLoopback } from "../../base/address.ts";
import { CONSOLE_PATH } from "../../edge/http/console.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { EMULATED_VERSION } from "../../state/membership/emulated-version.ts";

/** What the banner contains. */
export interface BannerOptions {
  readonly version: string;
  readonly config: MemberConfig;
  /** The client URLs, with the ports that are really used. */
  readonly clientUrls: readonly string[];
  /** True under `npm start`, where skeinctl is an npm script and not on the PATH. */
  readonly fromNpm: boolean;
}

/** Replaces a wildcard listen address with one that a client can dial. */
function reachable(url: string): string {
  return url.replace(/\/\/(0\.0\.0\.0|\[::\]|localhost)(?=:)/, "//127.0.0.1");
}

/** The TLS flags that a client needs, with placeholders for its own files. */
function tlsFlags(endpoint: string, { clientTls }: MemberConfig): string {
  if (!/^(?:https|unixs):/u.test(endpoint)) return "";
  if (!clientTls.certFile) return "--insecure-transport=false --insecure-skip-tls-verify ";
  const isMutual = clientTls.clientCertAuth || clientTls.trustedCaFile;
  return isMutual ? "--cacert=CA --cert=CERT --key=KEY " : "--cacert=CA ";
}

/** The banner's line for the web console; empty if a browser on this machine cannot open it. */
function consoleLine({ config, clientUrls }: BannerOptions): string {
  if (config.enableConsole === false || !config.enableGrpcGateway) return "";
  const httpUrls = config.listenClientHttpUrls.map(({ text }) => text);
  const url = (httpUrls.length > 0 ? httpUrls : clientUrls).map(reachable).find((each) => {
    const address = addressOf(each);
    return address?.kind === "tcp" && (config.enableConsole === true || isLoopback({ address }));
  });
  if (url === undefined) return "";
  // A browser has no client certificate, and a failed handshake cannot say what to do.
  if (tlsFlags(url, config).includes("--cert=")) {
    return "  console  skeinctl console, with the same flags as below\n";
  }
  return `  console  ${url}${CONSOLE_PATH}\n`;
}

/** The startup banner: addresses, data directory and commands to try. */
export function bannerText(options: BannerOptions): string {
  const { version, config, clientUrls, fromNpm } = options;
  const endpoint = reachable(clientUrls[0] ?? "");
  const isDefault = endpoint === "http://127.0.0.1:2379";
  const where = isDefault ? "" : `--endpoints=${endpoint} ${tlsFlags(endpoint, config)}`;
  const tool = fromNpm ? "npm run -s skeinctl -- " : "skeinctl ";
  return `
Skein ${version} runs as member "${config.name}" and speaks as etcd ${EMULATED_VERSION}.
  clients  ${clientUrls.join(", ")}
${consoleLine(options)}  data     ${absolutePath(config.dataDir)}
  stop     Ctrl-C

Try in another terminal:
  ${tool}${where}put greeting hello
  ${tool}${where}get greeting
  etcdctl ${where}get greeting     (any etcd client of API version 3 works)

`;
}
