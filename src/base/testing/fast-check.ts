/** fast-check with a constant seed. By itself, it would take a new seed for each run. */
// oxlint-disable-next-line no-restricted-imports
import * as fc from "fast-check";

fc.configureGlobal({ seed: Number(process.env["SEED"] ?? 1) });

export { fc };
