import type { FlagSpec } from "../../common/flags.ts";

/** Flags that every command accepts, with etcdctl's names and defaults. */
export const GLOBAL_FLAGS: readonly FlagSpec[] = [
  {
    name: "endpoints",
    type: "strings",
    fallback: "127.0.0.1:2379",
    usage: "comma-separated client endpoints",
  },
  {
    name: "folder",
    type: "string",
    fallback: "",
    usage: "folder with endpoints and certificates, from skeinutl init or grant",
  },
  { name: "debug", type: "bool", fallback: "false", usage: "show the settings in use" },
  {
    name: "write-out",
    short: "w",
    type: "string",
    fallback: "simple",
    usage: "output format: fields, json, protobuf, simple, table; for get also yaml",
  },
  { name: "hex", type: "bool", fallback: "false", usage: "show bytes in hexadecimal" },
  {
    name: "dial-timeout",
    type: "duration",
    fallback: "2s",
    usage: "timeout for connecting and logging in",
  },
  {
    name: "command-timeout",
    type: "duration",
    fallback: "5s",
    usage: "how long a short command may take",
  },
  {
    name: "keepalive-time",
    type: "duration",
    fallback: "2s",
    usage: "idle time after which the server is pinged",
  },
  {
    name: "keepalive-timeout",
    type: "duration",
    fallback: "6s",
    usage: "how long the server may take to answer a ping",
  },
  {
    name: "max-request-bytes",
    type: "int",
    fallback: "0",
    usage: "largest request to send, in bytes (0: 2 MiB)",
  },
  {
    name: "max-recv-bytes",
    type: "int",
    fallback: "0",
    usage: "largest response to accept, in bytes (0: 2 GiB)",
  },
  {
    name: "insecure-transport",
    type: "bool",
    fallback: "true",
    usage: "allow plain text connections",
  },
  {
    name: "insecure-discovery",
    type: "bool",
    fallback: "true",
    usage: "accept plain text endpoints from DNS",
  },
  {
    name: "insecure-skip-tls-verify",
    type: "bool",
    fallback: "false",
    usage: "accept any server certificate (for tests only)",
  },
  { name: "cert", type: "string", fallback: "", usage: "file with the client's certificate" },
  { name: "key", type: "string", fallback: "", usage: "file with the key of the certificate" },
  { name: "cacert", type: "string", fallback: "", usage: "file with the CA certificates" },
  {
    name: "auth-jwt-token",
    type: "string",
    fallback: "",
    usage: "token to send, instead of --user and --password",
  },
  {
    name: "user",
    type: "string",
    fallback: "",
    usage: "name[:password]; prompts for a missing password",
  },
  {
    name: "password",
    type: "string",
    fallback: "",
    usage: "password; --user is then the whole name",
  },
  {
    name: "password-file",
    type: "string",
    fallback: "",
    usage: "file with the password, which keeps it out of `ps`",
  },
  {
    name: "discovery-srv",
    short: "d",
    type: "string",
    fallback: "",
    usage: "domain whose SRV records name the endpoints",
  },
  {
    name: "discovery-srv-name",
    type: "string",
    fallback: "",
    usage: "service name to ask for in that domain",
  },
];

/** The flag `--cluster`. */
export const CLUSTER_FLAG: FlagSpec = {
  name: "cluster",
  type: "bool",
  fallback: "false",
  usage: "use the endpoints of all cluster members",
};
