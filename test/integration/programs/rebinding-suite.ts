// A page whose host name leads to this machine must get no data from any listener, and write none.
import assert from "node:assert/strict";
import type { LongResult } from "../../../scripts/test/long.ts";
import { launchChromium } from "../../console/world.ts";
import { DATA_REQUESTS, withAllPrograms } from "./all-programs.ts";

/** What a page may try, to pass for another client. */
const DISGUISE = { "user-agent": "curl/8", "accept-language": "", "sec-fetch-mode": "cors" };

export function run(): Promise<LongResult> {
  return withAllPrograms(
    { metad: ["--host-whitelist=good.example"] },
    async ({ listeners, tools, client }) => {
      // Older and other browsers lack this protection.
      await using browser = await launchChromium("--disable-features=LocalNetworkAccessChecks");
      const page = await browser.newPage();
      /** The requests that succeed for a page from `origin`. */
      const served = async (origin: string): Promise<string[]> => {
        // The page itself came from the attacker's server, before the name was rebound.
        await page.route("**/page", (route) =>
          route.fulfill({ contentType: "text/html", body: "" }),
        );
        await page.goto(`${origin}/page`);
        await page.unrouteAll();
        const lines: string[] = [];
        for (const line of DATA_REQUESTS) {
          const [method, target, body] = line.split(" ");
          for (const headers of [{}, DISGUISE]) {
            const init = JSON.stringify({ method, body, headers, referrerPolicy: "no-referrer" });
            const call = `fetch("${target}", ${init}).then(({ ok }) => ok, () => false)`;
            if (await page.evaluate<boolean>(call)) lines.push(line);
          }
        }
        return lines;
      };
      const result = { passed: 0, failed: 0 };
      for (const [name, port] of listeners) {
        const lines = await served(`http://evil.example:${port}`);
        console.log(
          `${lines.length === 0 ? "ok  " : "FAIL"} ${name}, port ${port} ${lines.join(", ")}`,
        );
        result[lines.length === 0 ? "passed" : "failed"] += 1;
      }
      const { kvs } = await client.kv.range("", { prefix: true });
      assert.deepEqual(
        kvs.map((kv) => kv.keyText()).filter((key) => /^x$|stolen/.test(key)),
        [],
      );
      // The browser itself blocks nothing: a name that the operator has listed is served.
      assert.notDeepEqual(await served(`http://good.example:${tools["metad"]!.port}`), []);
      return result;
    },
  );
}
