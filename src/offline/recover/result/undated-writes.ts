// The Leases of Kubernetes tell how far a result is behind. They date only the writes before them:
// while the API server is down, other programs and the operator can go on writing for hours.

import { byteText } from "../../../base/text.ts";
import { COMPACTION_KEY, prefixOf, registryOf } from "../../../kubernetes/keys.ts";
import type { Evidence } from "../evidence.ts";
import type { Trial } from "../findings.ts";
import { changesAuth, requestOf, writesOf } from "../requests.ts";
import { usersOf, usersText } from "../users.ts";

/** True if the writes after a state of the store may be much later than the last Lease. */
export function hasUndatedWrites(
  { evidence, state }: Trial,
  after: { readonly index: number; readonly revision: number },
): boolean {
  const list = evidence.committedLists.at(-1);
  const users = list !== undefined && list.index > after.index ? usersOf(list) : null;
  if (users !== null && usersText(users) !== usersText(state.backend)) return true;
  return endsUndatedInPages(evidence, after.revision) || endsUndatedInLog(evidence, after.index);
}

function kindOf(key: Uint8Array): "lease" | "of the API server" | "other" {
  const name = byteText(key);
  const registry = registryOf(name);
  if (registry === null) return name === COMPACTION_KEY ? "of the API server" : "other";
  return prefixOf(name) === `${registry}leases/` ? "lease" : "of the API server";
}

function endsUndatedInPages({ survey }: Evidence, revision: number): boolean {
  let lastLease = revision;
  let lastOther = revision;
  for (const leaf of survey.leaves.filter(({ last }) => last.main > revision)) {
    for (const { main, kv } of survey.changesIn(leaf)) {
      const kind = kindOf(kv.key);
      if (kind === "lease") lastLease = Math.max(lastLease, main);
      else if (kind === "other") lastOther = Math.max(lastOther, main);
    }
  }
  return lastOther > lastLease;
}

function endsUndatedInLog({ log }: Evidence, afterIndex: number): boolean {
  for (const run of log.runs.toReversed()) {
    for (let index = run.last; index >= run.first && index > afterIndex; index--) {
      const request = requestOf(run.entry(index))?.request;
      if (request === undefined) continue;
      const { puts, deletes } = writesOf(request);
      const keys = [...puts.map(({ put }) => put.key), ...deletes.map(({ range }) => range.key)];
      const kinds = keys.map(kindOf);
      if (changesAuth(request) || kinds.includes("other")) return true;
      if (kinds.includes("lease")) return false;
    }
  }
  return false;
}
