/** The client library's service registry, whose format is that of etcd's `naming/endpoints`. */
import type { FoundKeys, Guess, KeyKind } from "../api/key-finder.ts";
import type { Kv } from "../api/kv.ts";
import { type ByteString, escaped } from "../lib/bytes.ts";
import { parseJson } from "../lib/formats.ts";
import { t } from "../lib/i18n.ts";
import { link } from "../lib/route.ts";
import { Badge, Card, Empty, shortened, Table } from "../ui/parts.tsx";
import { FoundKeysPage, LeaseLink } from "./found-keys.tsx";

/** An instance whose check fails moves from `PREFIX/SERVICE/ID` to `PREFIX/.failing/SERVICE/ID`. */
const FAILING = /(?<=^|\/)\.failing\//;
/** The default prefix of a registry, a failing instance, or an address as the id. */
const USUAL_NAME = /(^|\/)(services|\.failing)\/|\/[\w.-]{1,253}:\d{1,5}$/;
/** Any writer chooses these texts, and a browser needs seconds to lay out a megabyte. */
const SHOWN_LENGTH_MAX = 2000;

interface Instance {
  readonly kv: Kv;
  readonly service: ByteString;
  readonly address: string;
  readonly isFailing: boolean;
  /** True for a copy from the catalog of `skein consul`. */
  readonly isConsul: boolean;
  /** The metadata, or why the check fails. */
  readonly details: string;
}

function instanceOf(kv: Kv): Instance | null {
  const isFailing = FAILING.test(kv.key);
  const key = kv.key.replace(FAILING, "");
  if (!key.includes("/") || !(isFailing || kv.value.includes('"Addr"'))) return null;
  const json = parseJson(kv.value);
  const address = json?.[isFailing ? "address" : "Addr"];
  if (typeof address !== "string") return null;
  const about = json![isFailing ? "error" : "Metadata"] ?? "–";
  const details = typeof about === "string" ? about : JSON.stringify(about);
  // The id is the address by default, and a URL has slashes of its own.
  const end = key.endsWith(`/${address}`) ? -address.length - 1 : key.lastIndexOf("/");
  return {
    kv,
    service: key.slice(0, end),
    address: cut(address),
    isFailing,
    isConsul: json!["Consul"] === true,
    details: cut(details),
  };
}

function cut(text: string): string {
  return text.length > SHOWN_LENGTH_MAX ? `${text.slice(0, SHOWN_LENGTH_MAX)}…` : text;
}

export function isInstance(kv: Kv): boolean {
  return instanceOf(kv) !== null;
}

const guess: Guess = (key) => {
  if (USUAL_NAME.test(key)) return "likely";
  return key.includes("/") ? "possible" : "no";
};

const INSTANCES: KeyKind = { guess: () => Promise.resolve(guess), matches: isInstance };

function State({ kv, isFailing }: Instance) {
  if (isFailing) return <Badge tone="bad">{t("Failing")}</Badge>;
  // Such a key stays after its process has died.
  if (kv.lease === null) return <Badge tone="warn">{t("No lease")}</Badge>;
  return <Badge tone="good">{t("Registered")}</Badge>;
}

function Service({ name, instances }: { name: ByteString; instances: readonly Instance[] }) {
  const failing = instances.filter(({ isFailing }) => isFailing).length;
  const tools = (
    <>
      {failing > 0 && <Badge tone="bad">{t("{count} failing", { count: failing })}</Badge>}
      <Badge>{t("{count|instance|instances}", { count: instances.length })}</Badge>
    </>
  );
  return (
    <Card title={shortened(name)} tools={tools}>
      <div class="even">
        <Table head={[t("Address"), t("State"), t("Details"), t("Lease")]}>
          {instances.map((each) => (
            <tr>
              <td>
                <a class="mono" href={link("keys", { key: escaped(each.kv.key) })}>
                  {each.address}
                </a>
              </td>
              <td>
                <State {...each} /> {each.isConsul && <Badge>Consul</Badge>}
              </td>
              <td class={each.isFailing ? "mono" : "mono clip"}>{each.details}</td>
              <td>
                <LeaseLink id={each.kv.lease} />
              </td>
            </tr>
          ))}
        </Table>
      </div>
    </Card>
  );
}

function cards({ kvs }: FoundKeys) {
  const all = Array.from(kvs.values(), (kv) => instanceOf(kv)!);
  all.sort((a, b) => a.address.localeCompare(b.address));
  return [...Map.groupBy(all, ({ service }) => service)]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, instances]) => <Service key={name} name={name} instances={instances} />);
}

export function Services() {
  return (
    <FoundKeysPage
      title={t("Services")}
      hint={t("Instances in the service registry. An instance disappears when its lease expires.")}
      kind={INSTANCES}
      empty={
        <Empty icon="services" title={t("No services")}>
          {t("Register an instance with the client library, or with skein consul.")}
        </Empty>
      }
      cards={cards}
    />
  );
}
