/** Undo of a prefix, and the restore of one version: a preview, and then the result. */
import { useEffect, useMemo, useState } from "preact/hooks";
import {
  applyUndo,
  type SkipReason,
  type UndoResult,
} from "../../../src/programs/keyspace/undo-apply.ts";
import {
  type Change,
  planUndo,
  type UndoOptions,
  type UndoPlan,
} from "../../../src/programs/keyspace/undo-plan.ts";
import { revision } from "../api/gateway.ts";
import type { Kv } from "../api/kv.ts";
import { isReadOnly } from "../api/server.ts";
import { type Bytes, type KeyRange, prefixRange, singleKey } from "../lib/bytes.ts";
import { hexId, t } from "../lib/i18n.ts";
import { mayLeave, param, setParams, useLeaveWarning } from "../lib/route.ts";
import { useAction } from "../ui/hooks.ts";
import {
  Badge,
  Failure,
  Field,
  KeyLink,
  Loading,
  Notice,
  shortened,
  Unavailable,
} from "../ui/parts.tsx";
import { STORE } from "./gateway-store.ts";
import { Diff, Disclosure } from "./value.tsx";

/** A listed change holds two values. `skeinctl undo` lists any number of keys. */
const LISTED_MAX = 100;
const LABELS = {
  create: ["good", "Create"],
  update: ["accent", "Update"],
  delete: ["bad", "Delete"],
  leaseGone: ["warn", "Skipped: its lease is gone"],
  changed: ["warn", "Skipped: changed meanwhile"],
  tooLarge: ["warn", "Skipped: too large"],
} as const;
const NOT_ATOMIC = "Too large for one transaction. Clients can see the states between its parts.";

interface Report extends UndoResult {
  readonly listed: readonly (readonly [Bytes, SkipReason])[];
  /** The revision before the first write. */
  readonly before: number;
}

function Label({ of }: { of: keyof typeof LABELS }) {
  return <Badge tone={LABELS[of][0]}>{t(LABELS[of][1])}</Badge>;
}

function ListLimit({ count }: { count: number }) {
  return (
    count > LISTED_MAX && (
      <p class="muted">{t("Only {count} are listed.", { count: LISTED_MAX })}</p>
    )
  );
}

function Preview({ plan, listed }: { plan: UndoPlan; listed: readonly Change[] }) {
  const leaseOf = (kv: Kv | undefined): string => (kv?.lease ? hexId(kv.lease) : "–");
  return (
    <>
      <strong>
        {plan.writes === 0
          ? t("Nothing to undo.")
          : t("{create} to create, {update} to update, {delete} to delete.", plan.counts)}{" "}
        {plan.counts.leaseGone > 0 &&
          t("Skipping {leaseGone|key|keys} whose lease is gone.", plan.counts)}
      </strong>
      <div class="changes">
        {listed.map(({ kind, key, current, past }) => (
          <Disclosure
            isOpen={listed.length === 1}
            summary={
              <>
                <Label of={kind} /> <span class="mono">{shortened(key)}</span>
              </>
            }
          >
            <Diff before={current?.value ?? ""} after={past?.value ?? ""} />
            {leaseOf(current) !== leaseOf(past) && (
              <p class="muted">{`${t("Lease")}: ${leaseOf(current)} → ${leaseOf(past)}`}</p>
            )}
          </Disclosure>
        ))}
      </div>
      <ListLimit count={plan.writes + plan.counts.leaseGone} />
      {plan.leased > 0 && (
        <Notice
          tone="warn"
          title={t("This takes {leased|key|keys} from a live lease.", { leased: plan.leased })}
        >
          {t("A lock could get a second holder, and a service could lose its registration.")}
        </Notice>
      )}
      {!plan.isAtomic && <Notice tone="warn" title={t(NOT_ATOMIC)} />}
    </>
  );
}

function Result({ written, uncertain, skipped, error, listed, before }: Report) {
  const count = skipped.changed + skipped.leaseGone + skipped.tooLarge;
  return (
    <>
      <strong role="status">
        {t("Put back {written|key|keys}, skipped {count}.", { written, count })}{" "}
        {uncertain > 0 &&
          t("The outcome for {uncertain|more key|more keys} is unknown.", { uncertain })}{" "}
        {error && t("The undo has stopped. To continue, preview it again.")}
      </strong>
      <Failure error={error ?? undefined} />
      {written + uncertain > 0 && (
        <p>{t("To revert this, undo to revision {before}.", { before: String(before) })}</p>
      )}
      {listed.map(([key, reason]) => (
        <p>
          <Label of={reason} /> <KeyLink name={key} />
        </p>
      ))}
      <ListLimit count={count} />
    </>
  );
}

async function apply(plan: UndoPlan, onProgress: (written: number) => void): Promise<Report> {
  const listed: [Bytes, SkipReason][] = [];
  let before = 0;
  const result = await applyUndo(plan, {
    onStart: (now) => (before = now),
    onProgress,
    onSkip: (key, reason) => listed.length < LISTED_MAX && listed.push([key, reason]),
    confirmSplit: () => Promise.resolve(confirm(t(NOT_ATOMIC))),
  });
  return { ...result, listed, before };
}

/** Plans once, and never again by itself: the plan that is applied is the one that the user saw. */
function Undo(props: {
  keys: KeyRange;
  past: UndoOptions["past"];
  action: string;
  onDropLease?: () => void;
}) {
  const { stop, listed } = useMemo(
    () => ({ stop: new AbortController(), listed: [] as Change[] }),
    [],
  );
  const [plan, setPlan] = useState<UndoPlan | Error | null>(null);
  const [report, setReport] = useState<Report | null>(null);
  const [written, setWritten] = useState(0);
  const work = useAction();
  useLeaveWarning(work.isBusy && t("Stop the undo? The keys that it has written stay written."));
  useEffect(() => {
    const options = { store: STORE, keys: props.keys, past: props.past, signal: stop.signal };
    planUndo(options, (change) => listed.length < LISTED_MAX && listed.push(change)).then(
      setPlan,
      setPlan,
    );
    return () => stop.abort();
  }, []);
  if (report !== null) return <Result {...report} />;
  if (plan === null) return <Loading />;
  if (plan instanceof Error) {
    if (!/compacted/.test(plan.message)) return <Unavailable error={plan} />;
    return (
      <Notice
        tone="bad"
        title={t("This revision was compacted. Use a backup: skeinctl undo --from.")}
      />
    );
  }
  const run = async (): Promise<void> => {
    setReport(await apply(plan, setWritten));
    stop.abort();
  };
  return (
    <>
      <Preview plan={plan} listed={listed} />
      <div class="tools">
        {plan.writes > 0 && (
          <button
            class="danger solid"
            disabled={isReadOnly.value}
            aria-busy={work.isBusy}
            onClick={() => work.run(run)}
          >
            {props.action}
          </button>
        )}
        {plan.counts.leaseGone > 0 && props.onDropLease && (
          <button onClick={props.onDropLease}>{t("Restore without a lease")}</button>
        )}
        {work.isBusy && (
          <>
            <button onClick={() => stop.abort(new Error(t("Stopped")))}>{t("Stop")}</button>
            <span class="muted">{`${written} / ${plan.writes}`}</span>
          </>
        )}
      </div>
    </>
  );
}

export function UndoPrefix({ prefix }: { prefix: Bytes }) {
  const [keys, to] = [prefixRange(prefix), Number(param("to"))];
  const [attempt, setAttempt] = useState(0);
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    if (!mayLeave()) return;
    setParams({ to: new FormData(event.target as HTMLFormElement).get("to") as string });
    setAttempt(attempt + 1);
  };
  return (
    <>
      <p class="muted">
        {t("Puts these keys back as they were, as new writes. The current revision is {now}.", {
          now: String(revision.value),
        })}
      </p>
      <form class="tools fields" key={to} onSubmit={onSubmit}>
        <Field label={t("Undo to revision")}>
          <input name="to" type="number" min={1} required defaultValue={param("to")} />
        </Field>
        <button class="primary">{t("Preview")}</button>
      </form>
      {to >= 1 && (
        <Undo
          key={`${to} ${attempt}`}
          keys={keys}
          past={() => STORE.scan(keys, to)}
          action={t("Undo to revision {to}", { to: String(to) })}
        />
      )}
    </>
  );
}

export function RestoreVersion({ version, onClose }: { version: Kv; onClose: () => void }) {
  const [past, setPast] = useState(version);
  return (
    <>
      <div class="tools">
        <span class="muted grow">
          {t("Restore the version of revision {revision}", { revision: String(past.modRevision) })}
        </span>
        <button onClick={onClose}>{t("Close")}</button>
      </div>
      <Undo
        key={past}
        keys={singleKey(past.key)}
        past={() => [past]}
        action={t("Restore")}
        onDropLease={() => setPast({ ...past, lease: null })}
      />
    </>
  );
}
