/** Locks, elections and services are ordinary keys, recognized by their form. */
import type { ComponentChildren } from "preact";
import { readableRanges } from "../api/auth.ts";
import { Code, hasCode, mapCalls } from "../api/gateway.ts";
import { get, type Kv, lease, type Lease, leaseIds, range } from "../api/kv.ts";
import { type Bytes, intersect, type KeyRange, prefixRange, unescaped } from "../lib/bytes.ts";
import { parseJson } from "../lib/formats.ts";
import { hexId, t } from "../lib/i18n.ts";
import { link, param } from "../lib/route.ts";
import { useQuery } from "../ui/hooks.ts";
import {
  Badge,
  Card,
  Empty,
  KeyLink,
  Loaded,
  Notice,
  Page,
  Search,
  shortened,
  Table,
} from "../ui/parts.tsx";
import { TimeLeft } from "./leases.tsx";

const REFRESH_MS = 2000;
/** Each lease takes a call. */
const LEASES_MAX = 100;
const KEYS_MAX = 1000;
/** The client library's default prefix of the service registry. */
const SERVICES_PREFIX = "services/";

type Match = (kv: Kv) => boolean;

function parentOf(key: Bytes): Bytes {
  return key.slice(0, key.lastIndexOf("/") + 1);
}

/** The folders that have a matching key with a lease. Null if the user may not list leases. */
async function leasedFolders(matches: Match, leaseOf: (id: string) => Promise<Lease>) {
  try {
    const ids = await leaseIds();
    const keys = (await mapCalls(ids.slice(0, LEASES_MAX), leaseOf)).flatMap((each) => each.keys);
    const samples = [...new Map(keys.map((key) => [parentOf(key), key])).values()];
    const kvs = await mapCalls(samples.slice(0, LEASES_MAX), (key) => get(key));
    const folders = kvs.flatMap((kv) => (kv !== null && matches(kv) ? [parentOf(kv.key)] : []));
    return { folders, isPartial: Math.max(ids.length, samples.length) > LEASES_MAX };
  } catch (error) {
    if (hasCode(error, Code.denied)) return null;
    throw error;
  }
}

/** Finds matching keys under `prefix`. Without one, it looks in `usual` and where leases lead. */
async function find(
  prefix: Bytes,
  usual: readonly Bytes[],
  matches: Match,
  allowed: readonly KeyRange[],
) {
  const known = new Map<string, Lease>();
  const leaseOf = async (id: string, withKeys: boolean) =>
    known.get(id) ?? known.set(id, await lease(id, withKeys)).get(id)!;
  const leased = prefix === "" ? await leasedFolders(matches, (id) => leaseOf(id, true)) : null;
  const folders = leased === null ? [prefix] : [...usual, ...leased.folders];
  const ranges = intersect(prefixRange(""), folders.map(prefixRange)).flatMap((keys) =>
    intersect(keys, allowed),
  );
  const results = await mapCalls(ranges, (keys) => range(keys, { limit: KEYS_MAX }));
  const kvs = results
    .flatMap((result) => result.kvs.filter(matches))
    .sort((a, b) => a.createRevision - b.createRevision);
  const ids = new Set(kvs.flatMap((kv) => kv.lease ?? []));
  await mapCalls([...ids].slice(0, LEASES_MAX), (id) => leaseOf(id, false));
  const groups = [...Map.groupBy(kvs, ({ key }) => parentOf(key))].sort(([a], [b]) =>
    a < b ? -1 : 1,
  );
  const isPartial = leased?.isPartial === true || results.some(({ count }) => count > KEYS_MAX);
  return { groups, known, isPartial };
}

interface GroupsOptions {
  readonly title: string;
  readonly hint: string;
  readonly usual: readonly Bytes[];
  readonly matches: Match;
  readonly empty: ComponentChildren;
  readonly head: readonly string[];
  readonly badge: (kvs: readonly Kv[]) => string;
  /** The cells of a key. Keys are in the order of their creation. */
  readonly cells: (kv: Kv, at: number) => ComponentChildren;
}

function Groups({ title, hint, usual, matches, empty, head, badge, cells }: GroupsOptions) {
  const prefix = unescaped(param("prefix"));
  const allowed = useQuery(readableRanges, []).data;
  const load = async () => allowed && find(prefix, usual, matches, allowed);
  const query = useQuery(load, [prefix, allowed], { everyMs: REFRESH_MS });
  const leaseCells = (id: string | null, found: Lease | undefined) => (
    <>
      <td>
        {id ? (
          <a class="mono" href={link("leases", { id: hexId(id) })}>
            {hexId(id)}
          </a>
        ) : (
          "–"
        )}
      </td>
      <td>{found ? <TimeLeft of={found} /> : "–"}</td>
    </>
  );
  return (
    <Page title={title} hint={hint} tools={<Search name="prefix" label={t("Search by prefix")} />}>
      {query.data?.isPartial && (
        <Notice tone="warn" title={t("This list may be incomplete")}>
          {t("There are too many keys or leases to read them all. Search for a longer prefix.")}
        </Notice>
      )}
      <Loaded query={query}>
        {(found) =>
          found!.groups.length === 0 ? (
            <Card>{empty}</Card>
          ) : (
            found!.groups.map(([folder, kvs]) => (
              <Card title={shortened(folder.slice(0, -1))} tools={<Badge>{badge(kvs)}</Badge>}>
                <div class="even">
                  <Table head={[...head, t("Lease"), t("Time left")]}>
                    {kvs.map((kv, at) => (
                      <tr>
                        {cells(kv, at)}
                        {leaseCells(kv.lease, found!.known.get(kv.lease ?? ""))}
                      </tr>
                    ))}
                  </Table>
                </div>
              </Card>
            ))
          )
        }
      </Loaded>
    </Page>
  );
}

export function Locks() {
  return (
    <Groups
      title={t("Locks and elections")}
      hint={t("The oldest key holds the lock or leads. Revoke its lease to pass it on.")}
      usual={[]}
      matches={(kv) => kv.lease !== null && kv.key.endsWith(`/${hexId(kv.lease)}`)}
      empty={
        <Empty icon="locks" title={t("No locks or elections")}>
          {t("Take a lock with: skeinctl lock NAME")}
        </Empty>
      }
      head={[t("State"), t("Value"), t("Created at revision")]}
      badge={(kvs) => (kvs.some(({ value }) => value !== "") ? t("Election") : t("Lock"))}
      cells={({ value, createRevision }, at) => (
        <>
          <td>
            {at > 0 ? (
              <Badge>{t("Waiter {at}", { at })}</Badge>
            ) : (
              <Badge tone="good">{value ? t("Leader") : t("Holder")}</Badge>
            )}
          </td>
          <td class="mono clip">{shortened(value) || "–"}</td>
          <td>{createRevision}</td>
        </>
      )}
    />
  );
}

export function Services() {
  return (
    <Groups
      title={t("Services")}
      hint={t("Instances in the service registry. An instance disappears when its lease expires.")}
      usual={[SERVICES_PREFIX]}
      matches={({ key, value }) =>
        key.includes("/") && typeof parseJson(value)?.["Addr"] === "string"
      }
      empty={
        <Empty icon="services" title={t("No services")}>
          {t("Register an instance with the client library.")}
        </Empty>
      }
      head={[t("Address"), t("Key"), t("Metadata")]}
      badge={(kvs) => t("{count|instance|instances}", { count: kvs.length })}
      cells={({ key, value }) => {
        const { Addr: address, Metadata: metadata } = parseJson(value)!;
        return (
          <>
            <td class="mono clip">
              <span class="dot good" />
              {address as string}
            </td>
            <td class="clip">
              <KeyLink name={key} />
            </td>
            <td class="mono clip">{metadata ? JSON.stringify(metadata) : "–"}</td>
          </>
        );
      }}
    />
  );
}
