/** Undo of a prefix, a deletion or one version: a preview, and then the result. */
import { useEffect, useMemo, useState } from "preact/hooks";
import { type Span, takeBack, writtenSpans } from "../../../src/undo/take-back.ts";
import { applyUndo, type SkipReason, type UndoResult } from "../../../src/undo/undo-apply.ts";
import { planUndo, type UndoPlan } from "../../../src/undo/undo-plan.ts";
import type { Selection, UndoNotes } from "../../../src/undo/undo-types.ts";
import { requireSameServer, revision } from "../api/gateway.ts";
import type { Kv } from "../api/kv.ts";
import { isReadOnly } from "../api/server.ts";
import { type ByteString, type KeyRange, prefixRange, singleKey } from "../lib/bytes.ts";
import { hexId, t, type Text, translatedMessage } from "../lib/i18n.ts";
import { mayLeave, param, setParams, useLeaveWarning } from "../lib/route.ts";
import { openDialog } from "../ui/dialog.tsx";
import { useAction, useQuery } from "../ui/hooks.ts";
import {
  Badge,
  Failure,
  Field,
  KeyLink,
  Loaded,
  Loading,
  Notice,
  shortened,
  Unavailable,
} from "../ui/parts.tsx";
import { ChangeList, LISTED_MAX } from "./change-list.ts";
import { STORE } from "./gateway-store.ts";
import type { UndoTask } from "./undelete.ts";
import { Diff, Disclosure } from "./value.tsx";

const LABELS = {
  create: ["good", "Create"],
  update: ["accent", "Update"],
  delete: ["bad", "Delete"],
  leaseGone: ["warn", "Skipped: its lease is gone"],
  changed: ["warn", "Skipped: changed meanwhile"],
  tooLarge: ["warn", "Skipped: too large"],
  collected: ["warn", "Deleted again by Kubernetes: undo it once more"],
  leftOut: ["warn", "Left out"],
} as const;
const NOT_ATOMIC = "Too large for one transaction. Clients can see the states between its parts.";

interface Report extends UndoResult {
  readonly listed: readonly (readonly [ByteString, SkipReason])[];
  readonly spans: readonly Span[];
}

function rangeTask(selection: Selection): UndoTask {
  const { keys } = selection;
  return { selection, scope: { keys, scan: (at) => STORE.scan(keys, at) } };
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

function LeftOut({ notes: { leftOut } }: { notes: UndoNotes }) {
  if (leftOut.length === 0) return null;
  return (
    <>
      <strong>{t("Left out: {count|key|keys}.", { count: leftOut.length })}</strong>
      <div class="changes">
        {leftOut.slice(0, LISTED_MAX).map(({ kv, reason }) => (
          <p>
            <Label of="leftOut" /> <span class="mono">{shortened(kv.key)}</span>
            <br />
            <span class="muted">{sentence(translatedMessage(`${reason}.`))}</span>
          </p>
        ))}
      </div>
      <ListLimit count={leftOut.length} />
    </>
  );
}

function sentence(clause: string): string {
  return clause.charAt(0).toUpperCase() + clause.slice(1);
}

function Notes({ notes }: { notes: UndoNotes }) {
  const managed = Array.from(notes.managed, ([resource, count]) => `${resource} (${count})`);
  const cautions = [...notes.cautions];
  return (
    <>
      <LeftOut notes={notes} />
      {managed.length > 0 && (
        <p class="muted">
          {t("Left to Kubernetes' controllers: {list}.", { list: managed.sort().join(", ") })}
        </p>
      )}
      {cautions.length > 0 && (
        <Notice tone="warn" title={t("Check this before you go on.")}>
          {cautions.slice(0, LISTED_MAX).map((text) => (
            <p>{sentence(text)}</p>
          ))}
          <ListLimit count={cautions.length} />
        </Notice>
      )}
    </>
  );
}

function Preview({ plan, changes }: { plan: UndoPlan; changes: ChangeList }) {
  const { listed, omitted } = changes;
  const leaseOf = (kv: Kv | undefined): string => (kv?.lease ? hexId(kv.lease) : "–");
  return (
    <>
      <strong>
        {plan.writes === 0
          ? t(plan.notes.leftOut.length > 0 ? "Nothing can be written." : "Nothing to undo.")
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
            <Diff ofKey={key} before={current?.value ?? ""} after={past?.value ?? ""} />
            {leaseOf(current) !== leaseOf(past) && (
              <p class="muted">{`${t("Lease")}: ${leaseOf(current)} → ${leaseOf(past)}`}</p>
            )}
          </Disclosure>
        ))}
      </div>
      {Array.from(omitted, ([kind, counts]) =>
        Array.from(counts, ([prefix, count]) => (
          <p>
            <Label of={kind} /> <span class="mono">{shortened(prefix)}*</span>{" "}
            <span class="muted">{t("{count|key|keys} not listed", { count })}</span>
          </p>
        )),
      )}
      <Notes notes={plan.notes} />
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

function summaryOf({ written, deleted }: UndoResult): Text {
  if (deleted === 0) return "Put back {putBack|key|keys}, skipped {count}.";
  if (deleted === written) return "Deleted {deleted|key|keys}, skipped {count}.";
  return "Put back {putBack|key|keys}, deleted {deleted}, skipped {count}.";
}

function Result(props: { report: Report; notes: UndoNotes; onTakeBack: () => void }) {
  const { written, deleted, uncertain, skipped, error, listed, spans } = props.report;
  const count = skipped.changed + skipped.leaseGone + skipped.tooLarge + skipped.collected;
  return (
    <>
      <strong role="status">
        {t(summaryOf(props.report), {
          putBack: written - deleted,
          deleted,
          count: count + props.notes.leftOut.length,
        })}{" "}
        {uncertain > 0 &&
          t("The outcome for {uncertain|more key|more keys} is unknown.", { uncertain })}{" "}
        {error && t("The undo has stopped. To continue, preview it again.")}
      </strong>
      <Failure error={error ?? undefined} />
      {spans.length > 0 && (
        <div class="tools">
          <span class="muted grow">
            {t("These writes came after revision {before}.", {
              before: String(spans[0]!.first - 1),
            })}
          </span>
          {uncertain === 0 && (
            <button onClick={props.onTakeBack}>{t("Take back these writes")}</button>
          )}
        </div>
      )}
      {listed.map(([key, reason]) => (
        <p>
          <Label of={reason} /> <KeyLink name={key} />
        </p>
      ))}
      <ListLimit count={count} />
      <LeftOut notes={props.notes} />
    </>
  );
}

async function apply(plan: UndoPlan, onProgress: (written: number) => void): Promise<Report> {
  const listed: [ByteString, SkipReason][] = [];
  let before = 0;
  const result = await applyUndo(plan, {
    onStart: (now) => (before = now),
    onProgress,
    onSkip: (key, reason) => listed.length < LISTED_MAX && listed.push([key, reason]),
    confirmSplit: () => Promise.resolve(confirm(t(NOT_ATOMIC))),
  });
  return { ...result, listed, spans: writtenSpans(result, before) };
}

type Leases = Set<Kv["lease"]>;

interface UndoProps {
  readonly task: UndoTask;
  readonly action: string;
  /** Offers to restore the keys whose lease is gone as permanent keys. */
  readonly mayDropLeases?: boolean;
}

/** An undo, which the user can force past the checks of Kubernetes objects, or take back. */
function Undo(props: UndoProps) {
  const [dropped, setDropped] = useState<Leases>(new Set());
  const [isForced, setForced] = useState(false);
  const [done, setDone] = useState<Written | null>(null);
  if (done !== null) return <TakeBack task={props.task} written={done} />;
  return (
    <Attempt
      key={`${isForced} ${dropped.size}`}
      {...props}
      dropped={dropped}
      onDrop={setDropped}
      isForced={isForced}
      onForce={setForced}
      onTakeBack={setDone}
    />
  );
}

/** The writes of an undo. */
interface Written {
  readonly spans: readonly Span[];
  readonly wereCreated: boolean;
}

function TakeBack({ task, written }: { task: UndoTask; written: Written }) {
  const load = () => takeBack(STORE, task.scope, written.spans, written.wereCreated);
  return (
    <Loaded query={useQuery(load, [])}>
      {(selection) => <Undo task={{ ...task, selection }} action={t("Take back")} />}
    </Loaded>
  );
}

function Refusal({ error }: { error: Error }) {
  if (!/compacted/.test(error.message)) return <Unavailable error={error} />;
  return (
    <Notice
      tone="bad"
      title={t("This revision was compacted. Use a backup: skeinctl undo --from.")}
    />
  );
}

interface AttemptProps extends UndoProps {
  readonly dropped: Leases;
  readonly onDrop: (leases: Leases) => void;
  readonly isForced: boolean;
  readonly onForce: (isForced: boolean) => void;
  readonly onTakeBack: (written: Written) => void;
}

/** Calls `start`, for a rollback of the whole store only after a confirmation. */
function confirmScope({ keys, goal, counts }: UndoPlan, action: string, start: () => void): void {
  if (keys.start !== "" || keys.end !== "" || goal !== undefined) return start();
  openDialog({
    title: t("Roll back the whole store"),
    loss: t("This overwrites {update|key|keys} and deletes {delete}, whoever wrote them.", counts),
    confirmation: "ROLLBACK",
    action,
    submit: async () => start(),
  });
}

/** Plans once, and never again by itself: the plan that is applied is the one that the user saw. */
function Attempt(props: AttemptProps) {
  const { task, isForced, dropped } = props;
  const [lostLeases] = useState(new Set(dropped));
  const { stop, changes } = useMemo(
    () => ({ stop: new AbortController(), changes: new ChangeList(task.selection.keys) }),
    [],
  );
  const [plan, setPlan] = useState<UndoPlan | Error | null>(null);
  const [report, setReport] = useState<Report | null>(null);
  const [written, setWritten] = useState(0);
  const work = useAction();
  useLeaveWarning(work.isBusy && t("Stop the undo? The keys that it has written stay written."));
  useEffect(() => {
    const { selection, registryPrefix } = task;
    const options = { ...selection, store: STORE, signal: stop.signal, registryPrefix, isForced };
    async function* past(): AsyncGenerator<Kv> {
      for await (const kv of selection.past())
        yield dropped.has(kv.lease) ? { ...kv, lease: null } : kv;
    }
    planUndo({ ...options, past }, (change) => {
      changes.add(change);
      if (change.kind === "leaseGone") lostLeases.add(change.past!.lease);
    }).then(setPlan, setPlan);
    return () => stop.abort();
  }, []);
  if (plan === null) return <Loading />;
  if (plan instanceof Error) return <Refusal error={plan} />;
  if (report !== null) {
    const done = { spans: report.spans, wereCreated: plan.counts.create === plan.writes };
    return <Result report={report} notes={plan.notes} onTakeBack={() => props.onTakeBack(done)} />;
  }
  const run = async (): Promise<void> => {
    setReport(await apply(plan, setWritten));
    stop.abort();
  };
  return (
    <>
      <Preview plan={plan} changes={changes} />
      <div class="tools">
        {plan.writes > 0 && (
          <button
            class="danger solid"
            disabled={isReadOnly.value}
            aria-busy={work.isBusy}
            onClick={() => confirmScope(plan, props.action, () => work.run(run))}
          >
            {props.action}
          </button>
        )}
        {!work.isBusy && plan.counts.leaseGone > 0 && props.mayDropLeases && (
          <button onClick={() => props.onDrop(lostLeases)}>{t("Restore without a lease")}</button>
        )}
        {!work.isBusy && (isForced || plan.notes.leftOut.some(({ isFinal }) => !isFinal)) && (
          <button onClick={() => props.onForce(!isForced)}>
            {t(isForced ? "Preview with the checks" : "Preview with --force")}
          </button>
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

export function UndoPrefix({ prefix }: { prefix: ByteString }) {
  const keys = prefixRange(prefix);
  const to = Number(param("to"));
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
          task={rangeTask({
            keys,
            past: () => STORE.scan(keys, to),
            surroundings: (others) => STORE.scan(others, to),
          })}
          action={t("Undo to revision {to}", { to: String(to) })}
        />
      )}
    </>
  );
}

function Heading({ text, onClose }: { text: string; onClose: () => void }) {
  return (
    <div class="tools">
      <span class="muted grow">{text}</span>
      <button onClick={() => mayLeave() && onClose()}>{t("Close")}</button>
    </div>
  );
}

export function RestoreVersion({ version, onClose }: { version: Kv; onClose: () => void }) {
  const at = { revision: String(version.modRevision) };
  const task = rangeTask({ keys: singleKey(version.key), past: () => [version] });
  return (
    <>
      <Heading text={t("Restore the version of revision {revision}", at)} onClose={onClose} />
      <Undo task={task} action={t("Restore")} mayDropLeases />
    </>
  );
}

/** Brings back what one revision deleted in `keys`, and the objects of a Kubernetes Namespace. */
export function UndoDeletion(props: { keys: KeyRange; deletedAt: number; onClose: () => void }) {
  const { keys, deletedAt, onClose } = props;
  const at = { revision: String(deletedAt) };
  const load = async () => {
    await requireSameServer();
    return (await import("./undelete.ts")).undeletion(keys, deletedAt);
  };
  return (
    <>
      <Heading text={t("Undo the deletion at revision {revision}", at)} onClose={onClose} />
      <Loaded query={useQuery(load, [])}>
        {(task) => <Undo task={task} action={t("Bring back")} mayDropLeases />}
      </Loaded>
    </>
  );
}
