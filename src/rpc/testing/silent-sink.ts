import { anonymousCaller, type ReplySink, rethrow } from "../rpc.ts";

/** A sink that drops every answer. Tests spread it and override what they observe. */
export const SILENT_SINK: ReplySink = {
  reply: () => {},
  replyFrom: () => {},
  send: () => true,
  sendFramed: () => true,
  sendFrom: () => {},
  holdInput: () => {},
  finish: () => {},
  isUnderMemoryPressure: () => false,
  metadata: () => undefined,
  fault: rethrow,
  caller: () => anonymousCaller(""),
};
