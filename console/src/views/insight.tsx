/** What the member that served the page is busy with, from the service skeinpb.Insight. */
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { LiveWrites } from "../../../src/doctor/space/live-writes.ts";
import { ALL_KEYS } from "../../../src/doctor/space/source.ts";
import { SOURCE } from "../api/doctor.ts";
import { call, needsSkein } from "../api/gateway.ts";
import { type ByteString, escaped, unescaped } from "../lib/bytes.ts";
import { duration, number, size, t, timeOfDay } from "../lib/i18n.ts";
import { link, param } from "../lib/route.ts";
import { useQuery } from "../ui/hooks.ts";
import { Card, KeyLink, List, Loaded, Meter, Outdated, Page, shortened } from "../ui/parts.tsx";
import { scopeOf } from "./access.tsx";
import { BusiestWriters } from "./space.tsx";

const REFRESH_MS = 2000;
/** The member reads about a million keys a second, and less under load. */
const SIZES_TIMEOUT_MS = 120_000;

/** The gateway leaves out fields that are zero or empty, and sends 64-bit numbers as text. */
type Wire<Field extends string> = Readonly<Partial<Record<Field, string>>>;
type Traffic = Wire<"key" | "client" | "address" | "reads" | "writes">;
type SlowRequest = Wire<
  "time_ms" | "duration_ms" | "method" | "key" | "client" | "response_bytes" | "error"
>;
type LaggingWatcher = Wire<"key" | "range_end" | "client" | "address" | "revisions_behind">;

interface Activity extends Wire<"window_ms" | "requests"> {
  readonly keys?: readonly Traffic[];
  readonly prefixes?: readonly Traffic[];
  readonly clients?: readonly Traffic[];
  readonly slow_requests?: readonly SlowRequest[];
  readonly lagging_watchers?: readonly LaggingWatcher[];
}

interface Sizes extends Wire<"keys" | "bytes"> {
  readonly children?: readonly Wire<"prefix" | "keys" | "bytes">[];
}

/** At least a second, because rates over the first milliseconds of sampling mean nothing. */
function secondsOf({ window_ms = "0" }: Activity): number {
  return Math.max(1, Number(window_ms) / 1000);
}

function Busiest(props: {
  title: string;
  heading: string;
  activity: Activity;
  of: "keys" | "prefixes" | "clients";
  name: (key: ByteString, traffic: Traffic) => ComponentChildren;
  note: (key: ByteString, traffic: Traffic) => string | undefined;
}) {
  const { activity } = props;
  const rate = (count = "0") => number(Number(count) / secondsOf(activity));
  const share = ({ reads = "0", writes = "0" }: Traffic) =>
    (Number(reads) + Number(writes)) / Number(activity.requests);
  return (
    <Card title={props.title}>
      <List
        items={activity[props.of]}
        head={[props.heading, `>${t("Reads/s")}`, `>${t("Writes/s")}`]}
        empty={t("No requests")}
      >
        {(traffic) => (
          <>
            <td class="ranked">
              {props.name(atob(traffic.key ?? ""), traffic)}
              <small class="muted">{props.note(atob(traffic.key ?? ""), traffic)}</small>
              <Meter fraction={share(traffic)} />
            </td>
            <td class="right">{rate(traffic.reads)}</td>
            <td class="right">{rate(traffic.writes)}</td>
          </>
        )}
      </List>
    </Card>
  );
}

function PrefixLink({ view, prefix }: { view: "keys" | "insight"; prefix: ByteString }) {
  return (
    <a class="mono" href={link(view, { prefix: escaped(prefix) })}>
      {shortened(prefix)}
    </a>
  );
}

/** Measured only on request, because the member reads the index entry of every key for it. */
function Largest() {
  const prefix = unescaped(param("prefix"));
  const load = () => call<Sizes>("skein/insight/sizes", { prefix: btoa(prefix) }, SIZES_TIMEOUT_MS);
  const query = useQuery(load, [prefix]);
  const parent = prefix.replace(/[^/]*\/?$/, "");
  const tools = (
    <>
      {query.data && <Outdated since={Number(query.data.header.revision)} />}
      {prefix !== "" && (
        <a class="button quiet" href={link("insight", { prefix: escaped(parent) })}>
          {t("Up")}
        </a>
      )}
      <button class="quiet" onClick={() => query.reload()}>
        {t("Refresh")}
      </button>
    </>
  );
  return (
    <Card title={t("Largest prefixes")} tools={tools}>
      <Loaded query={query}>
        {({ children, bytes: total }) => (
          <List
            items={children}
            head={[t("Prefix"), `>${t("Keys")}`, `>${t("Size")}`]}
            empty={t("No keys")}
          >
            {(child) => {
              const path = atob(child.prefix ?? "");
              const isFolder = path.endsWith("/") && path !== prefix;
              return (
                <>
                  <td class="ranked">
                    {isFolder ? (
                      <PrefixLink view="insight" prefix={path} />
                    ) : (
                      <KeyLink name={path} />
                    )}
                    <Meter fraction={Number(child.bytes) / Number(total)} tone="good" />
                  </td>
                  <td class="right">{number(Number(child.keys))}</td>
                  <td class="right nowrap">{size(Number(child.bytes))}</td>
                </>
              );
            }}
          </List>
        )}
      </Loaded>
    </Card>
  );
}

function SlowRequests({ items }: { items: Activity["slow_requests"] }) {
  const head = [t("Time"), t("Request"), t("Key"), t("Client")];
  return (
    <Card title={t("Slow requests")}>
      <List
        items={items}
        head={[...head, `>${t("Response")}`, `>${t("Duration")}`]}
        empty={t("No request took longer than --warning-unary-request-duration.")}
      >
        {(request) => (
          <>
            <td class="muted">{timeOfDay(Number(request.time_ms))}</td>
            <td>
              {request.method?.replace(/^\w+\./, "")}
              <small class="line muted">{request.error}</small>
            </td>
            <td class="mono clip">{shortened(atob(request.key ?? ""))}</td>
            <td>{request.client}</td>
            <td class="right nowrap">{size(Number(request.response_bytes ?? 0))}</td>
            <td class="right nowrap">{duration(Number(request.duration_ms ?? 0) / 1000)}</td>
          </>
        )}
      </List>
    </Card>
  );
}

function LaggingWatchers({ items }: { items: Activity["lagging_watchers"] }) {
  return (
    <Card title={t("Lagging watchers")}>
      <List
        items={items}
        head={[t("Keys"), t("Client"), t("Address"), `>${t("Revisions behind")}`]}
        empty={t("All watchers are up to date.")}
      >
        {(watcher) => (
          <>
            <td class="mono clip">{scopeOf(watcher)}</td>
            <td>{watcher.client}</td>
            <td class="mono nowrap">{watcher.address}</td>
            <td class="right">{number(Number(watcher.revisions_behind))}</td>
          </>
        )}
      </List>
    </Card>
  );
}

function Report({ activity }: { activity: Activity }) {
  const byClient = (_: ByteString, { client }: Traffic) => client;
  return (
    <div class="insight stack">
      <div class="grid">
        <Busiest
          title={t("Busiest keys")}
          heading={t("Key, and its main client")}
          activity={activity}
          of="keys"
          name={(key) => <KeyLink name={key} />}
          note={byClient}
        />
        <Busiest
          title={t("Busiest clients")}
          heading={t("Client, and its main key")}
          activity={activity}
          of="clients"
          name={(_, { client, address }) => <span title={address}>{client}</span>}
          note={(key) => shortened(key)}
        />
        <Busiest
          title={t("Busiest prefixes")}
          heading={t("Prefix, and its main client")}
          activity={activity}
          of="prefixes"
          name={(prefix) => <PrefixLink view="keys" prefix={prefix} />}
          note={byClient}
        />
        <Largest />
      </div>
      <SlowRequests items={activity.slow_requests} />
      <LaggingWatchers items={activity.lagging_watchers} />
    </div>
  );
}

/** etcd has no Insight service, but a watch shows the writes of the whole cluster. */
function WatchedWrites() {
  const [live] = useState(() => new LiveWrites());
  useEffect(() => () => live.stop(), []);
  const query = useQuery(async () => live.report(SOURCE, ALL_KEYS), [], { everyMs: REFRESH_MS });
  const hint = t("The writes of the whole cluster. etcd does not report reads and clients.");
  return (
    <Page title={t("Insight")} hint={hint}>
      <Loaded query={query}>
        {({ writers, writes, windowMs }) => (
          <BusiestWriters writers={writers} writes={writes} seconds={windowMs / 1000} />
        )}
      </Loaded>
    </Page>
  );
}

export function Insight() {
  const query = useQuery(() => call<Activity>("skein/insight/activity"), [], {
    everyMs: REFRESH_MS,
  });
  if (needsSkein(query.error)) return <WatchedWrites />;
  const { data } = query;
  const hint =
    data &&
    t("This member gets about {rate} requests per second, from a sample of the last {seconds} s.", {
      rate: Number(data.requests ?? 0) / secondsOf(data),
      seconds: Math.round(secondsOf(data)),
    });
  return (
    <Page title={t("Insight")} hint={hint ?? ""}>
      <Loaded query={query}>{(activity) => <Report activity={activity} />}</Loaded>
    </Page>
  );
}
