/** The program of a test process. If a file never finishes loading, Node exits with code 13. */
import { flushCompileCache } from "node:module";
import { pathToFileURL } from "node:url";

for (const file of process.argv.splice(2)) await import(pathToFileURL(file).href);
// Node would write the cache only at exit, and other processes would repeat the work meanwhile.
flushCompileCache();
