// Chains of certificates: hierarchies with equal names, several paths, loops and forgeries.

import { hostError } from "../../../src/x509/names.ts";
import { parseCertificate } from "../../../src/x509/pem.ts";
import { chainError, type Trust } from "../../../src/x509/verify.ts";
import { BOUNDARY_MS, type Entity, generateCertificate, generateEntity } from "./certificates.ts";
import type { Choices } from "./choices.ts";
import type { Answer, Reader } from "./comparison.ts";
import { HOST_NAMES } from "./extensions.ts";
import { nearMiss } from "./near-misses.ts";

/** One verification. Certificates are DER in base64. */
export interface Chain {
  readonly sent: readonly string[];
  readonly roots: readonly string[];
  readonly usage: Trust["usage"];
  /** Empty if no name is checked. */
  readonly host: string;
  readonly nowMs: number;
  /** The leaf's index in `KEYS`. */
  readonly key: number;
}

/** With this share, the rarest rules decide about once in 500 chains. */
const NEAR_MISS_SHARE = 0.4;

const HOSTS = [
  ...HOST_NAMES,
  "\u212a.test",
  "::1",
  "[0::1]",
  "::ffff:127.0.0.1",
  "127.1",
  "10.0.0.1",
];

function generateNearMiss(c: Choices): Chain {
  const { path, host, key } = nearMiss(c);
  const texts = path.map((der) => der.toString("base64"));
  const usage = c.pick(["serverAuth", "clientAuth"] as const);
  const nowMs = BOUNDARY_MS + c.pick([-1, 0, 1]);
  return { sent: texts.slice(0, -1), roots: texts.slice(-1), usage, host, nowMs, key };
}

function generate(c: Choices): Chain {
  if (c.chance(NEAR_MISS_SHARE)) return generateNearMiss(c);
  c.oddness = c.pick([0, 0.01, 0.02, 0.05]);
  const theme = c.pick(["plain", "constraints", "policies"] as const);
  const entity = (isAuthority: boolean): Entity =>
    generateEntity(c, c.pick(["a", "b", "c", "d"]), isAuthority);
  const issue = (subject: Entity, issuer: Entity): string => {
    const other = entity(true);
    const claimed = c.usually(issuer, [
      { ...issuer, key: other.key },
      { ...issuer, name: other.name },
    ]);
    return generateCertificate(c, subject, claimed, theme).toString("base64");
  };
  const entities = [
    entity(false),
    ...c.several(c.usually(1, [0]), c.pick([1, 2, 4]), () => entity(true)),
  ];
  const path = entities.map((each, at) => issue(each, entities[at + 1] ?? each));
  const roots = [c.chance(0.9) ? path.at(-1)! : c.pick(path)];
  const intermediates = path.slice(1, c.pick([-1, Infinity])).filter(() => !c.isOdd());
  // A second CA with a name that is in use, as in a rotation.
  const twin = { ...entity(true), name: c.pick(entities).name };
  if (c.chance(0.3)) roots.splice(0, c.pick([0, 0, 1]), issue(twin, twin));
  const all = [...entities, twin];
  while (c.chance(0.3)) intermediates.push(issue(c.pick(all), c.pick(all)));
  return {
    sent: [path[0]!, ...c.shuffled(intermediates)],
    roots: c.shuffled(roots),
    usage: c.pick(["serverAuth", "clientAuth"]),
    host: c.pick(["", "a.test", theme === "plain" ? c.pick(HOSTS) : ""]),
    nowMs: BOUNDARY_MS + c.pick([-1, 0, 1]),
    key: entities[0]!.key,
  };
}

function read({ sent, roots, usage, host, nowMs }: Chain): string {
  const parse = (text: string) => parseCertificate(Buffer.from(text, "base64"));
  const chain = sent.map(parse);
  const error =
    chainError(chain, { roots: roots.map(parse), usage, nowMs }) ??
    (host === "" ? null : hostError(chain[0]!.altNames, host));
  if (error !== null) throw new Error(error);
  return chain[0]!.commonName;
}

/** Invariant: each reason needs a refusal by Skein, so none lets it trust more than Go. */
function reasonFor({ error = "" }: Answer, theirs: Answer, chain: Chain): string | undefined {
  const bytes = [...chain.sent, ...chain.roots].map(atob).join("");
  if (/asn1 encoding routines|PEM routines/u.test(error))
    return "OpenSSL cannot parse the certificate";
  if (/name constraint$|this name: .*["\\]/u.test(error) && /["\\]@/u.test(bytes)) {
    return "name constraints do not support e-mail addresses with quotes";
  }
  if (/this name: 127\./u.test(error) && bytes.includes("\x7f\0\0\x05\xff")) {
    return "Go overlooks a part of an excluded network whose address has host bits";
  }
  // Skein follows Go 1.26, with which etcd 3.7 is released. The oracle is built with Go 1.27.
  if (theirs.error?.endsWith("IPv4-mapped IPv6 address") === true) {
    return "Go 1.27 refuses IPv4-mapped addresses, which Go 1.26 accepts";
  }
  if (error.endsWith("unsupported string type in a name")) {
    return "Go 1.27 accepts any type in a name, which Go 1.26 refuses";
  }
  if (error.endsWith("attempts limit reached"))
    return "Go keeps the paths that it found before its limit";
  return undefined;
}

/** Compares the verdict and, for a trusted leaf, the common name. */
export const CHAINS = { kind: "chains", generate, read, reasonFor } satisfies Reader<Chain>;
