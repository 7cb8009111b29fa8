import type { FlagSpec } from "./flags.ts";

/** The flags that give the master keys, as for the server. */
export const KEY_FLAGS: readonly FlagSpec[] = [
  {
    name: "encryption-key-file",
    type: "string",
    fallback: "",
    usage: "file with the keys of an encrypted member",
  },
  {
    name: "encryption-key-command",
    type: "string",
    fallback: "",
    usage: "shell command that prints the keys of an encrypted member",
  },
];
