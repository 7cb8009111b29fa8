import { call, mapCalls } from "../api/gateway.ts";
import { lease, type Lease, leaseIds } from "../api/kv.ts";
import { duration, hexId, t } from "../lib/i18n.ts";
import { param, setParams } from "../lib/route.ts";
import { openDialog } from "../ui/dialog.tsx";
import { useQuery } from "../ui/hooks.ts";
import { Card, Empty, KeyLink, Loaded, Meter, Page, Search, Table } from "../ui/parts.tsx";

const REFRESH_MS = 1000;
/** Each lease takes a call. */
const PAGE_LEASES = 20;
const SHOWN_KEYS = 3;
/** Clients renew a lease when two thirds of its time are left, so less means trouble. */
const LOW_FRACTION = 1 / 3;

export function TimeLeft({ of }: { of: Lease }) {
  if (of.ttl < 0) return <span class="muted">{t("Expired")}</span>;
  const fraction = of.ttl / of.grantedTtl;
  return (
    <span class="nowrap">
      {duration(of.ttl)} <span class="muted">/ {duration(of.grantedTtl)}</span>
      <Meter fraction={fraction} tone={fraction < LOW_FRACTION ? "warn" : "good"} />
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

function revoke(target: Lease): void {
  openDialog({
    title: t("Revoke lease {id}", { id: hexId(target.id) }),
    loss: t("This deletes {count|key|keys}. The client loses its locks and registrations.", {
      count: target.keys.length,
    }),
    body: <SomeKeys of={target} />,
    action: t("Revoke"),
    submit: () => call("lease/revoke", { ID: target.id }).then(() => t("Done")),
  });
}

async function loadLeases(search: string, page: number) {
  // One lease can be read without the right to list all.
  const isId = /^[\da-f]{1,16}$/i.test(search);
  const ids =
    search === ""
      ? await leaseIds()
      : isId
        ? [BigInt.asIntN(64, BigInt(`0x${search}`)).toString()]
        : [];
  const leases = await mapCalls(ids.slice(page * PAGE_LEASES, (page + 1) * PAGE_LEASES), lease);
  return { count: ids.length, leases: leases.filter(({ ttl }) => ttl >= 0) };
}

export function Leases() {
  const search = param("id").trim();
  const page = search === "" ? Number(param("page")) || 0 : 0;
  const query = useQuery(() => loadLeases(search, page), [search, page], { everyMs: REFRESH_MS });
  const count = query.data?.count ?? 0;
  const turn = (by: number) => () => setParams({ page: String(page + by) });
  return (
    <Page
      title={t("Leases")}
      hint={t("When a lease expires, its keys are deleted.")}
      tools={<Search name="id" label={t("Lease ID in hex")} />}
    >
      <Card>
        <Loaded query={query}>
          {({ leases }) =>
            leases.length === 0 ? (
              <Empty icon="leases" title={t("No leases")}>
                {t("Create one with: skeinctl lease grant 60")}
              </Empty>
            ) : (
              <Table head={[t("Lease"), t("Time left"), t("Keys"), ""]}>
                {leases.map((each) => (
                  <tr key={each.id}>
                    <td class="mono">{hexId(each.id)}</td>
                    <td>
                      <TimeLeft of={each} />
                    </td>
                    <td>
                      <SomeKeys of={each} />
                    </td>
                    <td class="right">
                      <button class="quiet danger" onClick={() => revoke(each)}>
                        {t("Revoke")}
                      </button>
                    </td>
                  </tr>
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
