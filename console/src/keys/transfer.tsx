/** The dialogs for export and import. `src/key-file` does the work, and is loaded on demand. */
import type { Entry } from "../../../src/key-file/fields.ts";
import type { ImportResult, ImportTarget, Outcome } from "../../../src/key-file/import.ts";
import type { KeyFile } from "../../../src/key-file/open.ts";
import { firstOf, scanPages } from "../../../src/remote-store/scan.ts";
import { isErrorNamed } from "../../../src/wire/grpc/error-names.ts";
import { call, requireSameServer } from "../api/gateway.ts";
import { decodeKv, type Kv, range, type WireKv } from "../api/kv.ts";
import { type ByteString, displayed, type KeyRange, unescaped } from "../lib/bytes.ts";
import { number, t, type Text, translatedMessage } from "../lib/i18n.ts";
import { type Form, openDialog } from "../ui/dialog.tsx";
import { NameInput } from "../ui/name-input.tsx";
import { download, Field, Notice, Table } from "../ui/parts.tsx";
import { STORE } from "./gateway-store.ts";

/** Values can be large, and each response must fit in one string. */
const EXPORT_PAGE_KEYS = 200;
/** The preview shows this many keys of each outcome, so that new keys hide no overwritten one. */
const PREVIEW_KEYS = 20;
/** The user has to act on the keys that are left out, so far more of them are named. */
const LEFT_OUT_KEYS = 1000;
const PREVIEW_VALUE_BYTES = 200;
/** In the order of the preview. */
const HEADINGS: Readonly<Record<Outcome, Text>> = {
  overwritten: "To overwrite",
  created: "To create",
  tooLarge: "Left out: too large",
  conflict: "Left out: exists with another value or a lease",
  leased: "Left out: had a lease",
  unchanged: "Already up to date",
};
const OUTCOMES = Object.keys(HEADINGS) as Outcome[];
const LEFT_OUT: readonly Outcome[] = ["tooLarge", "conflict", "leased"];

const TARGET: ImportTarget = {
  store: STORE,
  async read(keys, revision) {
    const success = keys.map((key) => ({ request_range: { key: btoa(key), revision } }));
    type Result = { responses: { response_range: { kvs?: WireKv[] } }[] };
    const { responses } = await call<Result>("kv/txn", { success });
    return responses.map((each) => each.response_range.kvs?.map(decodeKv)[0]);
  },
};

async function* kvsOf(ranges: readonly KeyRange[], revision: number): AsyncGenerator<Kv> {
  for (const keys of ranges) {
    yield* scanPages<Kv>(async (last, limit) => {
      const rest = last ? { ...keys, start: `${last.key}\0` } : keys;
      const page = await range(rest, { limit: Math.min(limit, EXPORT_PAGE_KEYS), revision });
      return { kvs: page.kvs, more: page.count > page.kvs.length };
    });
  }
}

/** Exports `ranges`, the readable parts of `prefix`, at one revision. */
export function exportPrefix(prefix: ByteString, ranges: readonly KeyRange[]): void {
  const submit = async (form: Form): Promise<string> => {
    await requireSameServer();
    const { writeKeyFile } = await import("../../../src/key-file/lines.ts");
    const { revision } = await range(ranges[0]!, { count_only: true });
    const parts: Blob[] = [];
    const total = await writeKeyFile(prefix, kvsOf(ranges, revision), (text, count) => {
      form.signal.throwIfAborted();
      parts.push(new Blob([text]));
      form.progress(t("{count|key|keys}", { count }));
    });
    download(`skein-export-${revision}.jsonl`, parts);
    return t("Exported {count|key|keys}", { count: total });
  };
  const body = (
    <p>{t("Saves the keys that you may read, at one revision, without history or leases.")}</p>
  );
  openDialog({ title: t("Export"), body, action: t("Export"), submit, isCancellable: true });
}

async function chosenFile(form: Form): Promise<KeyFile> {
  const { openKeyFile } = await import("../../../src/key-file/open.ts");
  const { commonFolder, renamed } = await import("../../../src/key-file/rename.ts");
  const blob = form.data.get("file") as File;
  const file = await openKeyFile(
    async (offset, length) =>
      new Uint8Array(await blob.slice(offset, offset + length).arrayBuffer()),
  );
  if (form.text("from") === "" && form.text("to") === "") return file;
  if (form.text("to") === "") throw new Error(t("Enter the new prefix too."));
  // The preview shows the resulting names, so the console may suggest the prefix to replace.
  const from = unescaped(form.text("from")) || (file.prefix ?? commonFolder(file));
  return renamed(file, from, unescaped(form.text("to")));
}

function summaryOf({ counts, uncertain }: ImportResult): string {
  const summary = t("Wrote {written|key|keys}, left out {leftOut}, {unchanged} unchanged.", {
    written: counts.created + counts.overwritten,
    leftOut: counts.conflict + counts.leased + counts.tooLarge,
    unchanged: counts.unchanged,
  });
  if (uncertain === 0) return summary;
  const doubt = t("The outcome for {uncertain|more key|more keys} is unknown.", { uncertain });
  return `${summary} ${doubt}`;
}

function headingOf(outcome: Outcome, count: number): string {
  return `${t(HEADINGS[outcome])} (${number(count)})`;
}

function totalsOf({ counts }: ImportResult): string {
  const outcomes = OUTCOMES.filter((outcome) => counts[outcome] > 0);
  return outcomes.map((outcome) => headingOf(outcome, counts[outcome])).join(" · ");
}

function Sample(props: { outcome: Outcome; entries: readonly Entry[]; count: number }) {
  const { outcome, entries, count } = props;
  if (count === 0) return null;
  return (
    <section>
      <h3>{headingOf(outcome, count)}</h3>
      <Table head={[t("Key"), t("Value")]}>
        {entries.map(({ key, value }) => (
          <tr class="mono" style={{ overflowWrap: "anywhere" }}>
            <td>{displayed(key)}</td>
            <td>
              {displayed(value.slice(0, PREVIEW_VALUE_BYTES))}
              {value.length > PREVIEW_VALUE_BYTES && "…"}
            </td>
          </tr>
        ))}
      </Table>
      {count > entries.length && (
        <p class="muted">{t("and {count} more", { count: count - entries.length })}</p>
      )}
    </section>
  );
}

/**
 * Shows what an import would write, in a dialog that then writes it. `stopped` is the result of an
 * import whose preview was outdated.
 */
async function preview(choices: Form, file: KeyFile, stopped?: ImportResult): Promise<void> {
  const { importKeys, OutdatedPreviewError } = await import("../../../src/key-file/import.ts");
  const first = await firstOf(file.entries());
  const previewRevision = first === undefined ? 0 : await STORE.revision(first.key);
  const run = async (form: Form, isDryRun: boolean) => {
    const samples: Partial<Record<Outcome, Entry[]>> = {};
    let count = 0;
    const result = await importKeys(file, {
      target: TARGET,
      overwrites: choices.text("overwrite") !== "",
      includesLeased: choices.text("leased") !== "",
      isDryRun,
      previewRevision,
      signal: form.signal,
      onKey(entry, outcome) {
        const sample = (samples[outcome] ??= []);
        const keysMax = LEFT_OUT.includes(outcome) ? LEFT_OUT_KEYS : PREVIEW_KEYS;
        if (sample.length < keysMax) sample.push(entry);
        if (++count % 100 === 0) form.progress(t("{count|key|keys}", { count }));
      },
    });
    const list = (outcome: Outcome) => (
      <Sample outcome={outcome} entries={samples[outcome] ?? []} count={result.counts[outcome]} />
    );
    return { result, list };
  };
  const previewed = await run(choices, true);
  if (previewed.result.error !== null) throw previewed.result.error;
  choices.signal.throwIfAborted();
  const submit = async (form: Form): Promise<string | void> => {
    const { result, list } = await run(form, false);
    const { error, counts } = result;
    if (error !== null) {
      form.progress(summaryOf(result));
      if (!(error instanceof OutdatedPreviewError || isErrorNamed(error, "Compacted"))) throw error;
      return preview({ ...form, text: (name) => choices.text(name) }, file, result);
    }
    if (LEFT_OUT.every((outcome) => counts[outcome] === 0)) return summaryOf(result);
    openDialog({
      title: t("Import finished"),
      summary: summaryOf(result),
      body: LEFT_OUT.map(list),
    });
  };
  const body = (
    <>
      {stopped && (
        <Notice tone="warn" title={t("The preview was out of date. Check this new one.")}>
          {t("The import stopped after writing {count|key|keys}.", {
            count: stopped.counts.created + stopped.counts.overwritten,
          })}
        </Notice>
      )}
      {OUTCOMES.map(previewed.list)}
      <p class="muted">
        {t("Keys are written in batches. If the import stops, the keys written so far remain.")}
      </p>
    </>
  );
  const summary = totalsOf(previewed.result);
  openDialog({ title: t("Import"), summary, body, action: t("Import"), submit });
}

function refuseFile(error: Error): never {
  throw new Error(translatedMessage(error.message));
}

export function importPrefix(example: ByteString): void {
  const body = (
    <>
      <Field label={t("File")}>
        <input type="file" name="file" accept=".jsonl,.json" required />
      </Field>
      <NameInput
        label={t("New prefix (leave empty to keep the keys' names)")}
        name="to"
        input={{ placeholder: displayed(example) }}
      />
      <NameInput label={t("Prefix to replace (leave empty for that of the file)")} name="from" />
      <label>
        <input type="checkbox" name="overwrite" />{" "}
        {t("Overwrite existing keys, which lose their values and leases")}
      </label>
      <label>
        <input type="checkbox" name="leased" />{" "}
        {t("Import keys that had a lease, as permanent keys")}
      </label>
    </>
  );
  openDialog({
    title: t("Import"),
    body,
    action: t("Preview"),
    async submit(form) {
      await requireSameServer();
      await preview(form, await chosenFile(form).catch(refuseFile));
    },
    isCancellable: true,
  });
}
