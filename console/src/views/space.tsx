/** The picture of the space: what fills the database, and who writes to it. */
import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { databasesOf, type Facts, quotaShare, storedBytesMax } from "../../../src/doctor/facts.ts";
import { estimatesOf, fullBarBytes, partsOf } from "../../../src/doctor/space/parts.ts";
import { ALL_KEYS } from "../../../src/doctor/space/source.ts";
import { surveySpace } from "../../../src/doctor/space/survey.ts";
import type { Row, Space } from "../../../src/doctor/space/tally.ts";
import { totalBytes } from "../../../src/doctor/space/usage.ts";
import type { Writer } from "../../../src/doctor/space/writers.ts";
import { readableParts, readableRanges } from "../api/auth.ts";
import { SOURCE } from "../api/doctor.ts";
import { revision } from "../api/gateway.ts";
import { escaped } from "../lib/bytes.ts";
import { number, size, t, timeOfDay } from "../lib/i18n.ts";
import { link } from "../lib/route.ts";
import { Card, KeyLink, List, Meter, Outdated, shortened } from "../ui/parts.tsx";

/** A larger database is read only on request. */
const AUTOMATIC_BYTES_MAX = 256 * 2 ** 20;
/** A measurement is out of date once the database has changed by this share and these bytes. */
const CHANGE = { share: 0.25, bytes: 2 ** 20 } as const;
/** After a change, a survey is repeated once the member has rested this many times as long. */
const REST_FACTOR = 20;
const LABELS = { live: "Live keys", history: "History", other: "Other", free: "Free" } as const;

type Parts = ReturnType<typeof partsOf>;

/** It outlives the view, so that moving between views does not read all keys again. */
const last = signal<{
  result: Space | string;
  inUseBytes: number;
  revision: number;
  timeMs: number;
  dueMs: number;
} | null>(null);
/** The share of the keys that are read; null unless a survey runs. */
const progress = signal<number | null>(null);

async function survey(inUseBytes: number, stop: AbortSignal): Promise<void> {
  const start = { revision: revision.peek(), timeMs: Date.now() };
  progress.value = 0;
  const onProgress = (keys: number, total: number): void => {
    stop.throwIfAborted();
    progress.value = keys / Math.max(keys, total);
  };
  const result = await readableRanges()
    .then((allowed) => readableParts(ALL_KEYS, allowed))
    .then((ranges) => surveySpace(SOURCE, { ranges, inUseBytes, maySample: true, onProgress }))
    .catch((error: Error) => error.message);
  const dueMs = Date.now() + REST_FACTOR * (Date.now() - start.timeMs);
  if (!stop.aborted) last.value = { ...start, result, inUseBytes, dueMs };
  progress.value = null;
}

export interface Measurement {
  /** The space, or why it is unknown. */
  readonly result: Space | string;
  readonly measure: () => void;
}

/** Measures a small database by itself. Leaving the view ends a survey. */
export function useSpace(facts: Facts | undefined): Measurement {
  const [stop] = useState(() => new AbortController());
  useEffect(() => () => stop.abort(), []);
  const inUseBytes = facts === undefined ? Infinity : storedBytesMax(facts);
  const known = last.value;
  const isCurrent =
    known !== null &&
    Math.abs(inUseBytes - known.inUseBytes) <
      Math.max(CHANGE.bytes, CHANGE.share * known.inUseBytes);
  const measure = (): void => {
    if (progress.peek() === null) void survey(inUseBytes, stop.signal);
  };
  useEffect(() => {
    const isSame = known?.revision === revision.peek() && known.inUseBytes === inUseBytes;
    const isDue = !isCurrent || (!isSame && Date.now() >= known.dueMs);
    if (isDue && inUseBytes <= AUTOMATIC_BYTES_MAX) measure();
  }, [facts]);
  return { result: isCurrent ? known.result : t("not measured yet"), measure };
}

/** The figures always stand beside it, so screen readers skip it. */
function Bar({ parts, whole }: { parts: Parts; whole: number }) {
  return (
    <span class="parts" aria-hidden="true">
      {Object.entries(parts).map(([part, bytes]) => (
        <span class={`part-${part}`} style={{ width: `${(100 * bytes) / whole || 0}%` }} />
      ))}
    </span>
  );
}

function Name({ name, isPrefix }: Pick<Writer, "name" | "isPrefix">) {
  if (!isPrefix) return <KeyLink name={name} />;
  return (
    <a class="mono" href={link("keys", { prefix: escaped(name) })}>
      {shortened(name)}*
    </a>
  );
}

function sizeText(bytes: number, isEstimate: boolean): string {
  return (isEstimate ? "~" : "") + size(bytes);
}

function Largest(props: {
  title: string;
  space: Space;
  of: "keys" | "prefixes" | "resources" | "namespaces";
}) {
  const { space, of } = props;
  const rows: readonly Row[] = space[of];
  const hasLinks = of === "keys" || of === "prefixes";
  if (rows.length === 0) return null;
  const figures = [of === "keys" ? t("Versions") : t("Keys"), t("Live keys"), t("History")];
  return (
    <Card title={props.title}>
      <List items={rows} head={[t("Name"), ...figures.map((text) => `>${text}`)]} empty="">
        {(row) => {
          const { name, keys, oldVersions, liveBytes: live, historyBytes: history } = row;
          const estimates = estimatesOf(space, row);
          return (
            <>
              <td class="ranked" title={shortened(name)}>
                {hasLinks ? <Name name={name} isPrefix={of === "prefixes"} /> : shortened(name)}
                <Bar parts={{ live, history }} whole={totalBytes(rows[0]!)} />
              </td>
              <td class="right">{number(of === "keys" ? keys + oldVersions : keys)}</td>
              <td class="right nowrap">{sizeText(live, estimates.live)}</td>
              <td class="right nowrap">{sizeText(history, estimates.history)}</td>
            </>
          );
        }}
      </List>
    </Card>
  );
}

/** Shows rates if the writes are those of `seconds`, and otherwise counts. */
export function BusiestWriters(props: {
  writers: readonly Writer[];
  writes: number;
  seconds?: number;
}) {
  const { writes: all, seconds } = props;
  const figures = seconds ? [t("Writes/s"), t("Bytes/s")] : [t("Writes"), t("Size")];
  const scope = <small class="muted">{t("last {all|write|writes}", { all })}</small>;
  return (
    <Card title={t("Busiest writers")} tools={scope}>
      <List
        items={props.writers}
        head={[t("Key"), ...figures.map((text) => `>${text}`)]}
        empty={t("No writes")}
      >
        {({ name, isPrefix, manager, writes, bytes }) => (
          <>
            <td class="ranked" title={shortened(name)}>
              {manager && <strong class="line">{manager}</strong>}
              <Name name={name} isPrefix={isPrefix} />
              <Meter fraction={writes / all} />
            </td>
            <td class="right">{number(writes / (seconds ?? 1))}</td>
            <td class="right nowrap">{size(bytes / (seconds ?? 1))}</td>
          </>
        )}
      </List>
    </Card>
  );
}

function MeasureButton({ measure }: Pick<Measurement, "measure">) {
  const share = progress.value;
  return (
    <button disabled={share !== null} onClick={measure}>
      {share === null
        ? t("Measure")
        : t("Reading keys: {percent}%", { percent: Math.floor(100 * share) })}
    </button>
  );
}

function coverageText({ coverage }: Space): string {
  const kept = coverage.revision - coverage.oldestRevision;
  const values = { time: timeOfDay(last.value!.timeMs), kept, read: coverage.readRevisions };
  return coverage.isExact
    ? t("Measured at {time}, from all {kept} revisions.", values)
    : t(
        "Measured at {time}, from samples and {read} of {kept} revisions. A ~ marks an estimate.",
        values,
      );
}

export function SpacePicture({ facts, result, measure }: Measurement & { facts: Facts }) {
  const [database] = databasesOf(facts);
  if (database === undefined) return null;
  const space = typeof result === "string" ? null : result;
  const parts = partsOf(database, space, facts.spareReplicas !== null);
  const { name, fileBytes, quotaBytes } = database;
  const quota = { percent: Math.round(100 * quotaShare(database)), quota: size(quotaBytes) };
  const tools = (
    <>
      {quotaBytes > 0 && (
        <span class="muted">{t("{percent}% of the quota of {quota}", quota)}</span>
      )}
      {space && <Outdated since={space.coverage.revision} />}
      <MeasureButton measure={measure} />
    </>
  );
  const title = t("Space: {size} on {name}", { size: size(fileBytes), name });
  const note = space && coverageText(space);
  return (
    <SpaceCards
      title={title}
      parts={parts}
      space={space}
      tools={tools}
      note={note}
      quotaBytes={quotaBytes}
    />
  );
}

/** The bar of a database, and the tables of its keys if they were measured. */
export function SpaceCards(props: {
  title: string;
  parts: Parts;
  space: Space | null;
  tools?: ComponentChildren;
  note?: string | null;
  /** The size at which the bar is full. Without a quota, the bar shows only the shares. */
  quotaBytes?: number;
}) {
  const { title, parts, space, tools, note, quotaBytes = 0 } = props;
  return (
    <div class="space insight stack">
      <Card title={title} tools={tools}>
        <Bar parts={parts} whole={fullBarBytes(parts, quotaBytes)} />
        <div class="legend">
          {(Object.entries(parts) as [keyof Parts, number][]).map(([part, bytes]) => (
            <span>
              <i class={`part-${part}`} />
              {t(part === "other" && !space ? "In use" : LABELS[part])}{" "}
              <strong>
                {sizeText(bytes, space !== null && estimatesOf(space, space.total)[part])}
              </strong>
            </span>
          ))}
          <small class="muted">{note}</small>
        </div>
      </Card>
      {space && space.keys.length > 0 && (
        <div class="grid">
          <Largest title={t("Largest keys")} space={space} of="keys" />
          <BusiestWriters writers={space.writers} writes={space.writes} />
          <Largest title={t("Largest resources")} space={space} of="resources" />
          <Largest title={t("Largest namespaces")} space={space} of="namespaces" />
          <Largest title={t("Largest prefixes")} space={space} of="prefixes" />
        </div>
      )}
    </div>
  );
}
