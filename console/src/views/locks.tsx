import { Code, hasCode } from "../api/gateway.ts";
import type { Guess, KeyKind } from "../api/key-finder.ts";
import { leaseIds } from "../api/kv.ts";
import { t } from "../lib/i18n.ts";
import {
  isWaiter,
  isWriter,
  leaseInName,
  spellingsOf,
  type WaitQueue,
  waitQueues,
} from "../lib/wait-queues.ts";
import { Badge, Card, Empty, shortened, Table } from "../ui/parts.tsx";
import { FoundKeysPage, LeaseLink } from "./found-keys.tsx";
import { isInstance } from "./services.tsx";

/** A read of names does not tell their leases, so they are compared with the list of leases. */
async function guess(): Promise<Guess> {
  try {
    const ids = new Set((await leaseIds()).flatMap(spellingsOf));
    return (key) => (ids.has(leaseInName(key) ?? "") ? "likely" : "no");
  } catch (error) {
    if (!hasCode(error, Code.denied)) throw error;
    return (key) => (leaseInName(key) === undefined ? "no" : "possible");
  }
}

const WAITERS: KeyKind = { guess, matches: (kv) => isWaiter(kv) && !isInstance(kv) };

function State({ queue: { kind, holders }, at }: { queue: WaitQueue; at: number }) {
  if (holders === null) return <Badge>{t("Unknown")}</Badge>;
  if (at >= holders) return <Badge>{t("Waiter {at}", { at: at - holders + 1 })}</Badge>;
  return <Badge tone="good">{kind === "Election" ? t("Leader") : t("Holder")}</Badge>;
}

function Queue({ queue }: { queue: WaitQueue }) {
  const { folder, kind, waiters, holders } = queue;
  const isShared = kind === "Read-write lock";
  const detail = isShared ? t("Access") : kind === "Semaphore" ? t("Permits") : t("Value");
  return (
    <Card title={shortened(folder.slice(0, -1))} tools={<Badge tone="accent">{t(kind)}</Badge>}>
      {holders === null && (
        <p class="muted">
          {kind === "Unknown"
            ? t("Several recipes write keys like these, so their meaning is unknown.")
            : t("Other keys with this prefix may be ahead in the queue.")}
        </p>
      )}
      <div class="even">
        <Table head={[t("State"), detail, t("Created at revision"), t("Lease")]}>
          {waiters.map((waiter, at) => (
            <tr>
              <td>
                <State queue={queue} at={at} />
              </td>
              <td class="mono clip">
                {isShared ? t(isWriter(waiter) ? "Write" : "Read") : shortened(waiter.value) || "–"}
              </td>
              <td>{waiter.createRevision}</td>
              <td>
                <LeaseLink id={waiter.lease} />
              </td>
            </tr>
          ))}
        </Table>
      </div>
    </Card>
  );
}

export function Locks() {
  return (
    <FoundKeysPage
      title={t("Locks and elections")}
      hint={t("Clients take turns in the order of their keys. Revoke a lease to end a turn.")}
      kind={WAITERS}
      empty={
        <Empty icon="locks" title={t("No locks or elections")}>
          {t("Only keys that end in their lease ID are recognized, as from: skeinctl lock NAME")}
        </Empty>
      }
      cards={(found) =>
        waitQueues([...found.kvs.values()], (folder) => found.countBelow(folder)).map((queue) => (
          <Queue key={queue.folder} queue={queue} />
        ))
      }
    />
  );
}
