// Agreement with Go says nothing about a rule that never decides. A rule alone decides a verdict if
// the chain is refused, and is trusted by a copy of src/x509 in which only that rule is off.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { isDeepStrictEqual } from "node:util";
import type { readCertificate } from "../../../src/x509/certificate.ts";
import type { hostError } from "../../../src/x509/names.ts";
import type { chainError } from "../../../src/x509/verify.ts";
import type { Chain } from "./chains.ts";
import { RULES } from "./rules.ts";

const FOLDER = new URL("../../../src/x509/", import.meta.url).href;
/** Ends the URLs of the copy's modules. */
const COPY = "?switchable";

interface Verifier {
  readonly readCertificate: typeof readCertificate;
  readonly chainError: typeof chainError;
  readonly hostError: typeof hostError;
}

/** The source of a file in which each rule is a call of the global function `applyRule`. */
function switchable(url: string): string {
  let source = readFileSync(new URL(url), "utf8");
  const rules = RULES[url.slice(FOLDER.length, -COPY.length)] ?? {};
  for (const [name, [expression, without]] of Object.entries(rules)) {
    const parts = source.split(expression);
    assert.equal(parts.length, 2, `update rules.ts: ${expression} must occur once in ${url}`);
    source = parts.join(`applyRule("${name}", ${expression}, ${without})`);
  }
  return source;
}

async function loadCopy(): Promise<Verifier> {
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      const isSibling = context.parentURL?.endsWith(COPY) === true && specifier.startsWith("./");
      return next(isSibling ? specifier + COPY : specifier, context);
    },
    load(url, context, next) {
      if (!url.endsWith(COPY)) return next(url, context);
      return { source: switchable(url), format: "module-typescript", shortCircuit: true };
    },
  });
  const modules = ["certificate", "names", "verify"].map(
    (name) => import(`${FOLDER}${name}.ts${COPY}`),
  );
  return Object.assign({}, ...(await Promise.all(modules).finally(() => hooks.deregister())));
}

/** A process can have one counter. */
export class RuleCounter {
  /** For each rule, the number of chains that it alone has refused. */
  readonly counts = new Map(
    Object.values(RULES)
      .flatMap(Object.keys)
      .map((name) => [name, 0]),
  );
  readonly #verifier: Verifier;
  /** The rules that have made a difference to an expression. No other can decide. */
  readonly #applied = new Set<string>();
  readonly #parsed = new Map<string, X509Certificate>();
  #ruleOff = "";

  private constructor(verifier: Verifier) {
    this.#verifier = verifier;
    Reflect.set(globalThis, "applyRule", (name: string, value: unknown, without: unknown) => {
      if (!isDeepStrictEqual(value, without)) this.#applied.add(name);
      return name === this.#ruleOff ? without : value;
    });
  }

  /** @throws Error if the source no longer has the expression of a rule. */
  static async create(): Promise<RuleCounter> {
    return new RuleCounter(await loadCopy());
  }

  /** The rules that have decided no verdict yet. */
  get unreached(): string[] {
    return [...this.counts.keys()].filter((name) => this.counts.get(name) === 0);
  }

  add(chain: Chain): void {
    this.#applied.clear();
    this.#parsed.clear();
    if (this.#trusts(chain, "")) return;
    for (const name of Array.from(this.#applied)) {
      if (this.#trusts(chain, name)) this.counts.set(name, this.counts.get(name)! + 1);
    }
  }

  #trusts({ sent, roots, usage, host, nowMs }: Chain, ruleOff: string): boolean {
    const verifier = this.#verifier;
    const read = (text: string) => {
      if (!this.#parsed.has(text))
        this.#parsed.set(text, new X509Certificate(Buffer.from(text, "base64")));
      return verifier.readCertificate(this.#parsed.get(text)!);
    };
    this.#ruleOff = ruleOff;
    try {
      const chain = sent.map(read);
      const error = verifier.chainError(chain, { roots: roots.map(read), usage, nowMs });
      return (
        error === null && (host === "" || verifier.hostError(chain[0]!.altNames, host) === null)
      );
    } catch {
      return false;
    }
  }
}
