/** Stands for each module that `src` loads lazily and the playground leaves out. */
import { Exit, ToolError } from "../../src/base/terminal/exit.ts";

/** `await import()` calls a module's `then`, so each import of this module fails. */
// oxlint-disable-next-line unicorn/no-thenable -- That is the purpose of this module.
export function then(_resolve: unknown, reject: (error: Error) => void): void {
  reject(new ToolError(Exit.badFeature, "the playground lacks this feature of skeinctl"));
}
