import { setMaxListeners } from "node:events";

/**
 * A controller whose signal any number of operations may listen to. No runtime then warns of a
 * leak at the eleventh listener.
 */
export function sharedAbortController(): AbortController {
  const controller = new AbortController();
  setMaxListeners(0, controller.signal);
  return controller;
}
