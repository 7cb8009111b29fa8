import { isAbsolute } from "node:path";
import { parseGoUrl } from "../../../base/go-url.ts";
import type { Parsed } from "../../../base/go/go-number.ts";
import type { Settings } from "./settings.ts";

/**
 * The paths and standard outputs that the log goes to. As in etcd, an output is a URL unless it is
 * an absolute path or is rotated, and `/dev/null` silences all others.
 */
export function logOutputs(settings: Settings): Parsed<readonly string[]> {
  const given = [...new Set(settings.list("log-outputs"))];
  if (given.length === 0) return { value: ["default"] };
  if (settings.bool("enable-log-rotation")) return { value: given };
  if (given.includes("/dev/null")) return { value: ["/dev/null"] };
  const paths = given.map((output) => (isAbsolute(output) ? output : pathOf(output)));
  const wrong = given[paths.indexOf("")];
  if (wrong === undefined) return { value: paths };
  const remedy = "use stdout, stderr, an absolute path or a file:/// URL";
  return { error: `open sink ${JSON.stringify(wrong)}: ${remedy}` };
}

/** Empty if the URL names no local file. */
function pathOf(output: string): string {
  const url = parseGoUrl(output);
  if ("error" in url || /\?.|#/u.test(url.text)) return "";
  return /^(?:file)?$/u.test(url.scheme) && /^(?:localhost)?:?$/u.test(url.host) ? url.path : "";
}
