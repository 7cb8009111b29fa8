// Peer URLs on their way into the log, and the equality of a member's URLs in two flags.

import { isDeepStrictEqual } from "node:util";
import { parseUrl } from "../../../src/base/address.ts";
import { interpret } from "../../../src/cli/server/flags/interpret.ts";
import { readPeerUrls } from "../../../src/state/membership/peer-urls.ts";
import type { Choices } from "./choices.ts";
import type { Reader } from "./comparison.ts";

/** White space, on which Go and JavaScript disagree, and characters that fold to ASCII letters. */
export const ODD_CHARACTERS = Array.from(
  " \t\n\v\0\x7f\x85\xa0\u180e\u200b\u2028\u3000\ufeff\u017f\u212aé😀",
);
const PIECES = [
  "",
  ...ODD_CHARACTERS,
  ...Array.from(":/?#@[]%,.\\\"<^|{'*0aF"),
  "%25",
  "%20",
  "%2c",
  "%41",
  "%c3%a9",
  "%ff",
  "::",
];

/** Each group has spellings of one address. */
const ADDRESSES = [
  ["10.0.0.1", "[::ffff:10.0.0.1]", "[::FFFF:a00:1]"],
  ["[::1]", "[0:0:0:0:0:0:0:1]", "[::0001]", "[::0.0.0.1]"],
  ["[fd00::a]", "[FD00:0::A]"],
  ["[fe80::1%25lo]", "[FE80::01%25lo]"],
  ["[fe80::1%25eth0]"],
  ["127.0.0.1"],
];
const HOSTS = [
  ...ADDRESSES.flat(),
  "localhost",
  "A.test",
  "a_b",
  "",
  "::1",
  "[10.0.0.1]",
  "[1:2:3:4:5:6:7::]",
];

function generateUrl(c: Choices): string {
  const scheme = c.usually(c.pick(["http", "https", "unix", "unixs"]), ["HTTP", "Unix", "tcp", ""]);
  const authority =
    c.usually("", ["u@", "u:p:q@", "@"]) +
    c.pick(HOSTS) +
    c.usually(":2380", ["", ":", ":0", ":02380", ":65536"]);
  const body =
    scheme.startsWith("unix") && c.chance(0.5)
      ? c.pick(["///run/a", "/a", "a", "//a/b"])
      : `//${authority}`;
  let url = `${scheme}:${body}${c.usually("", ["/", "?", "?a=b", "#", "#a"])}`;
  while (c.chance(0.5)) url = c.mutated(url, PIECES);
  return url;
}

/** Compares the stored text, and the host or socket path. */
export const URLS: Reader<string> = {
  kind: "urls",
  generate: generateUrl,
  read(url) {
    const parsed = parseUrl(url, Infinity);
    if ("error" in parsed) throw new Error(parsed.error);
    const stored = readPeerUrls([url]);
    if (stored === null) throw new Error("no socket path");
    const { address } = parsed.value;
    return [stored[0], address.kind === "unix" ? address.path : address.host];
  },
  reasonFor(ours, theirs) {
    const isEmpty = ours.error === "no socket path" && (theirs.value as string[])[1] === "";
    return isEmpty ? "a unix URL without a path cannot be dialled" : undefined;
  },
};

/** Compares whether the member finds itself, and the texts from which member ids are computed. */
export const CLUSTERS: Reader<Record<"name" | "advertised" | "cluster", string>> = {
  kind: "clusters",
  generate(c) {
    const spell = (hosts: string[], port: number): string => {
      const scheme = c.usually("http", ["HTTP", " http", "https"]);
      const host = c.usually("", ["u@"]) + c.pick(c.usually(hosts, ADDRESSES));
      const end = c.usually("", [" ", "#", "?"]);
      return `${scheme}://${host}:${c.usually("", ["0", "1"])}${port}${end}`;
    };
    const own = c.several(1, 2, () => c.pick(ADDRESSES));
    const other = c.pick(["", `${c.usually("b", ["", "A"])}=${spell(["b.test"], 2390)}`]);
    const listed = own.map((hosts, at) => `a=${spell(hosts, 2380 + at)}`);
    const advertised = own.map((hosts, at) => spell(hosts, 2380 + at));
    return {
      name: "a",
      advertised: advertised.join(),
      cluster: c.shuffled([...listed, other]).join(),
    };
  },
  read({ name, advertised, cluster }) {
    const argv = [
      "--name",
      name,
      "--initial-advertise-peer-urls",
      advertised,
      "--initial-cluster",
      cluster,
    ];
    const outcome = interpret(argv, { env: {}, readFile: () => "", hasMember: () => false });
    if (outcome.kind !== "run") throw new Error(JSON.stringify(outcome));
    return Object.fromEntries(
      outcome.config.initialCluster.map((each) => [each.name, each.peerUrls]),
    );
  },
  reasonFor(ours, theirs, { advertised, cluster }) {
    const hasUsers = advertised.includes(",") && (advertised + cluster).includes("@");
    if (!hasUsers || "error" in ours || !isDeepStrictEqual(ours.value, theirs.partial))
      return undefined;
    return "etcd ignores user names in the comparison, but pairs the URLs in their order";
  },
};
