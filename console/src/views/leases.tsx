import { useMemo, useState } from "preact/hooks";
import { isConnected } from "../api/cluster.ts";
import { call } from "../api/gateway.ts";
import { lease, type Lease, leaseIds } from "../api/kv.ts";
import { LeaseCache } from "../api/lease-cache.ts";
import { isReadOnly } from "../api/server.ts";
import { duration, hexId, t } from "../lib/i18n.ts";
import { param, setParams } from "../lib/route.ts";
import { openDialog } from "../ui/dialog.tsx";
import { useQuery, useWatch } from "../ui/hooks.ts";
import { Card, Empty, KeyLink, Loaded, Meter, Notice, Page, Search, Table } from "../ui/parts.tsx";

const REFRESH_MS = 2000;
/** Each lease takes a call when it first appears. */
const PAGE_LEASES = 20;
const SHOWN_KEYS = 3;

/** Rounds down to the unit that `duration` shows. */
function atLeast(seconds: number): string {
  const unit = seconds < 120 ? 1 : seconds < 7200 ? 60 : 3600;
  return `≥ ${duration(seconds - (seconds % unit))}`;
}

/** No watch reports renewals. They only add time, so the countdown is a lower bound. */
function TimeLeft({ of, nowMs }: { of: Lease; nowMs: number }) {
  if (!isConnected.value) return <>{t("Unknown")}</>;
  const seconds = of.ttl - Math.max(0, Math.floor((nowMs - of.readMs) / 1000));
  return (
    <span class="nowrap">
      {atLeast(Math.max(0, seconds))} <span class="muted">/ {duration(of.grantedTtl)}</span>
      <Meter fraction={seconds / of.grantedTtl} />
    </span>
  );
}

function SomeKeys({ of: { keys } }: { of: Lease }) {
  return (
    <div>
      {keys.slice(0, SHOWN_KEYS).map((key) => (
        <div>
          <KeyLink name={key} />
        </div>
      ))}
      {keys.length > SHOWN_KEYS && (
        <span class="muted">{t("and {count} more", { count: keys.length - SHOWN_KEYS })}</span>
      )}
    </div>
  );
}

function revoke(target: Lease, hadConflict = false): void {
  const conflict = <Notice tone="warn" title={t("The keys of this lease have changed.")} />;
  openDialog({
    title: t("Revoke lease {id}", { id: hexId(target.id) }),
    loss: t("This deletes {count|key|keys}. The client loses its locks and registrations.", {
      count: target.keys.length,
    }),
    body: [hadConflict && conflict, <SomeKeys of={target} />],
    action: t("Revoke"),
    async submit() {
      const fresh = await lease(target.id);
      if (JSON.stringify(fresh.keys) !== JSON.stringify(target.keys)) return revoke(fresh, true);
      await call("lease/revoke", { ID: target.id });
      return t("Done");
    },
  });
}

function Row({ each, nowMs }: { each: Lease; nowMs: number }) {
  return (
    <tr>
      <td class="mono">{hexId(each.id)}</td>
      <td>
        <TimeLeft of={each} nowMs={nowMs} />
      </td>
      <td>
        <SomeKeys of={each} />
      </td>
      <td class="right">
        <button class="quiet danger" disabled={isReadOnly.value} onClick={() => revoke(each)}>
          {t("Revoke")}
        </button>
      </td>
    </tr>
  );
}

async function loadLeases(search: string, page: number, cache: LeaseCache) {
  if (search === "") {
    const ids = await leaseIds();
    const first =
      Math.min(page, Math.max(0, Math.ceil(ids.length / PAGE_LEASES) - 1)) * PAGE_LEASES;
    return { count: ids.length, leases: await cache.read(ids.slice(first, first + PAGE_LEASES)) };
  }
  // One lease can be read without the right to list all.
  const [, sign, hex] = /^(-?)([\da-f]{1,16})$/i.exec(search) ?? [];
  const found = hex ? await lease(`${sign}${BigInt.asIntN(64, BigInt(`0x${hex}`))}`) : null;
  if (found === null || found.ttl < 0) throw new Error(t("There is no lease with this ID"));
  return { count: 1, leases: [found] };
}

export function Leases() {
  const search = param("id").trim();
  const page = search === "" ? Number(param("page")) || 0 : 0;
  const [refreshes, setRefreshes] = useState(0);
  const cache = useMemo(() => new LeaseCache(), [search, refreshes]);
  const query = useQuery(() => loadLeases(search, page, cache), [page, cache], {
    everyMs: REFRESH_MS,
  });
  useWatch(cache, search !== "");
  const count = query.data?.count ?? 0;
  const turn = (by: number) => () => setParams({ page: String(page + by) });
  return (
    <Page
      title={t("Leases")}
      hint={t("When a lease expires, its keys are deleted.")}
      tools={
        <>
          <Search name="id" label={t("Lease ID in hex")} />
          <button onClick={() => setRefreshes(refreshes + 1)}>{t("Refresh")}</button>
        </>
      }
    >
      {!query.error && cache.error && (
        <Notice tone="warn" title={t("The lists of keys may be out of date")}>
          {cache.error.message}
        </Notice>
      )}
      <Card>
        <Loaded query={query}>
          {({ leases }) =>
            count === 0 ? (
              <Empty icon="leases" title={t("No leases")}>
                {t("Create one with: skeinctl lease grant 60")}
              </Empty>
            ) : (
              <Table head={[t("Lease"), t("Time left"), t("Keys"), ""]}>
                {leases.map((each) => (
                  <Row key={each.id} each={each} nowMs={performance.now()} />
                ))}
              </Table>
            )
          }
        </Loaded>
      </Card>
      {(page > 0 || count > PAGE_LEASES) && (
        <div class="tools">
          <span class="muted grow">{t("{count|lease|leases}", { count })}</span>
          <button disabled={page === 0} onClick={turn(-1)}>
            {t("Previous")}
          </button>
          <button disabled={(page + 1) * PAGE_LEASES >= count} onClick={turn(1)}>
            {t("Next")}
          </button>
        </div>
      )}
    </Page>
  );
}
