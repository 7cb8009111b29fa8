// Load this module with `import()`: it brings a part of the server.

import { serveStore, type StoreServer } from "../../../embed/store-server.ts";
import type { SnapshotFile } from "../../../offline/snapshot-reader.ts";
import type { Invocation } from "../io.ts";
import { openSnapshotFile } from "./open.ts";

/** Serves the file of `--snapshot` to the clients of this process. @throws ToolError */
export async function serveSnapshot(
  invocation: Invocation,
): Promise<StoreServer & { readonly file: SnapshotFile }> {
  using opening = new DisposableStack();
  const file = opening.use(await openSnapshotFile(invocation, invocation.flags.text("snapshot")));
  const { clientOptions } = opening.use(serveStore(file.store()));
  const opened = opening.move();
  return { file, clientOptions, [Symbol.dispose]: () => opened.dispose() };
}
