/** The dialogs for export and import. `src/key-file` does the work, and is loaded on demand. */
import type { Entry } from "../../../src/key-file/fields.ts";
import type { ImportResult, ImportTarget, Outcome } from "../../../src/key-file/import.ts";
import type { KeyFile } from "../../../src/key-file/open.ts";
import { scanPages } from "../../../src/remote-store/scan.ts";
import { isErrorNamed } from "../../../src/wire/grpc/error-names.ts";
import { ApiError, call, Code } from "../api/gateway.ts";
import { decodeKv, type Kv, range, type WireKv } from "../api/kv.ts";
import { type ByteString, displayed, type KeyRange, unescaped } from "../lib/bytes.ts";
import { number, t, type Text } from "../lib/i18n.ts";
import { type Form, openDialog } from "../ui/dialog.tsx";
import { NameInput } from "../ui/name-input.tsx";
import { download, Field, Table } from "../ui/parts.tsx";

/** Values can be large, and each response must fit in one string. */
const EXPORT_PAGE_KEYS = 200;
/** The preview shows this many keys of each outcome, so that new keys hide no overwritten one. */
const PREVIEW_KEYS = 20;
const PREVIEW_VALUE_BYTES = 200;
/** In the order of the preview. */
const HEADINGS: Readonly<Record<Outcome, Text>> = {
  overwritten: "To overwrite",
  created: "To create",
  conflict: "Left out: exists with another value or a lease",
  leased: "Left out: had a lease",
  tooLarge: "Left out: too large",
  unchanged: "Already up to date",
};

function explain(error: Error): never {
  if (!isErrorNamed(error, "Compacted")) throw error;
  throw new ApiError(Code.precondition, t("A compaction has outdated the preview. Start again."));
}

/** The cluster as the preview saw it: reads stay at one revision, and newer keys refuse a write. */
function previewedTarget(): ImportTarget {
  let revision = 0;
  return {
    async read(keys) {
      const success = keys.map((key) => ({ request_range: { key: btoa(key), revision } }));
      type Result = { responses: { response_range: { kvs?: WireKv[] } }[] };
      const { header, responses } = await call<Result>("kv/txn", { success }).catch(explain);
      revision ||= Number(header.revision);
      return responses.map((each) => each.response_range.kvs?.map(decodeKv)[0]);
    },
    async write(entries) {
      const puts = entries.map(({ key, value }) => ({ key: btoa(key), value: btoa(value) }));
      const unchanged = { target: "MOD", result: "LESS", mod_revision: revision + 1 };
      const { succeeded = false } = await call<{ succeeded?: boolean }>("kv/txn", {
        compare: puts.map(({ key }) => ({ key, ...unchanged })),
        success: puts.map((put) => ({ request_put: put })),
      });
      if (succeeded) return true;
      throw new ApiError(Code.precondition, t("A key has changed since the preview. Start again."));
    },
    statusOf: (error) => (error instanceof ApiError ? error.code : undefined),
  };
}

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

function Sample(props: { outcome: Outcome; entries: readonly Entry[]; count: number }) {
  const { outcome, entries, count } = props;
  if (count === 0) return null;
  return (
    <section>
      <h3>{`${t(HEADINGS[outcome])} (${number(count)})`}</h3>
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

/** Shows what an import would write, in a dialog that then writes it. */
async function preview(choices: Form): Promise<void> {
  const { importKeys } = await import("../../../src/key-file/import.ts");
  const file = await chosenFile(choices);
  const target = previewedTarget();
  const samples: Partial<Record<Outcome, Entry[]>> = {};
  const run = (form: Form, isDryRun: boolean): Promise<ImportResult> => {
    let count = 0;
    return importKeys(file, {
      target,
      overwrites: choices.text("overwrite") !== "",
      includesLeased: choices.text("leased") !== "",
      isDryRun,
      signal: form.signal,
      onKey(entry, outcome) {
        const sample = (samples[outcome] ??= []);
        if (isDryRun && sample.length < PREVIEW_KEYS) sample.push(entry);
        if (++count % 100 === 0) form.progress(t("{count|key|keys}", { count }));
      },
    });
  };
  const { counts, error } = await run(choices, true);
  if (error !== null) throw error;
  choices.signal.throwIfAborted();
  const submit = async (form: Form): Promise<string> => {
    const result = await run(form, false);
    if (result.error === null) return summaryOf(result);
    form.progress(summaryOf(result));
    throw result.error;
  };
  const body = (
    <>
      {(Object.keys(HEADINGS) as Outcome[]).map((outcome) => (
        <Sample outcome={outcome} entries={samples[outcome] ?? []} count={counts[outcome]} />
      ))}
      <p class="muted">
        {t("Keys are written in batches. If the import stops, the keys written so far remain.")}
      </p>
    </>
  );
  openDialog({ title: t("Import"), body, action: t("Import"), submit });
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
    submit: preview,
    isCancellable: true,
  });
}
