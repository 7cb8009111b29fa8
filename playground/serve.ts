/** `npm run playground [-- --port N]`: builds the playground, and serves it on loopback. */
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import path from "node:path";
import { parseArgs } from "node:util";
import { marked, Renderer } from "marked";
import { anchorOf } from "../scripts/check/tidy/markdown.ts";
import { buildPlayground } from "./build.ts";

/** A fixed port keeps links valid from one start to the next. */
const DEFAULT_PORT = "2390";
const BASE = "/playground/";
const TYPES: Readonly<Record<string, string>> = {
  ".js": "text/javascript",
  ".css": "text/css",
  ".svg": "image/svg+xml",
};

const DOCS_STYLE =
  ":root { color-scheme: light dark; font: 16px/1.6 system-ui; max-width: 48em; margin: auto } " +
  "pre { overflow: auto } th, td { padding: 4px 8px; border-bottom: 1px solid #8884 }";

/** The lessons link to pages of the site. Without the site, a plain rendering has to do. */
function docsPage(route: string): string | undefined {
  const name = /^((\/zh)?\/[a-z]+\/[a-z\d-]+)\.(html|md)$/.exec(route)?.[1];
  const file = path.join(import.meta.dirname, "../docs", `${name}.md`);
  if (name === undefined || !existsSync(file)) return undefined;
  const renderer = new Renderer();
  renderer.heading = ({ tokens, depth, text }) =>
    `<h${depth} id="${anchorOf(text)}">${renderer.parser.parseInline(tokens)}</h${depth}>`;
  const withoutDiagrams = readFileSync(file, "utf8").replaceAll(/^```mermaid\n[^]*?^```$/gm, "");
  return `<!doctype html><title>Skein</title><style>${DOCS_STYLE}</style>
<p><i>This page lacks its diagrams. The site that <code>npm run docs</code> builds has them.</i></p>
${marked(withoutDiagrams, { renderer, async: false })}`;
}

/** Serves the files of `buildPlayground`. Port 0 stands for any free one. */
export async function servePlayground(
  files: ReadonlyMap<string, string>,
  port: number,
): Promise<{ server: Server; url: string }> {
  const server = createServer(({ url = "" }, response) => {
    const [route] = url.split("?");
    if (route === "/" || `${route}/` === BASE)
      return response.writeHead(302, { location: BASE }).end();
    const name = route.startsWith(BASE) ? route.slice(BASE.length) || "index.html" : "";
    const body = files.get(name) ?? docsPage(route);
    const type = `${TYPES[path.extname(name)] ?? "text/html"}; charset=utf-8`;
    return response
      .writeHead(body ? 200 : 404, { "content-type": type })
      .end(body ?? "Not found\n");
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE}` };
}

if (import.meta.main) {
  const files = await buildPlayground();
  try {
    const { values } = parseArgs({ options: { port: { type: "string", default: DEFAULT_PORT } } });
    const { url } = await servePlayground(files, Number(values.port));
    process.stdout.write(`The playground is at ${url}\nPress Ctrl-C to stop.\n`);
  } catch (error) {
    const remedy = "To choose a port, run: npm run playground -- --port 8080";
    process.stderr.write(`skein: ${(error as Error).message}\n${remedy}\n`);
    process.exitCode = 1;
  }
}
