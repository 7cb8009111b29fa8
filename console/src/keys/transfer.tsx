/** Export and import of a prefix, in the JSON format of `skeinctl get --prefix -w json`. */
import { call } from "../api/gateway.ts";
import { range } from "../api/kv.ts";
import { type ByteString, escaped, type KeyRange, unescaped } from "../lib/bytes.ts";
import { t } from "../lib/i18n.ts";
import { type Form, openDialog } from "../ui/dialog.tsx";
import { download, Field } from "../ui/parts.tsx";

/** Values can be large, and each response must fit in one string. */
const EXPORT_PAGE_KEYS = 200;
/** Below the defaults of --max-txn-ops and --max-request-bytes, also with nested transactions. */
const BATCH = { keys: 64, bytes: 512 * 1024 };

type Pair = readonly [key: ByteString, value: ByteString];

/** Exports `ranges`, the readable parts of `prefix`, at one revision. */
export function exportPrefix(prefix: ByteString, ranges: readonly KeyRange[]): void {
  const submit = async (form: Form): Promise<string> => {
    const parts: Blob[] = [];
    let count = 0;
    let revision = 0;
    for (const { start: first, end } of ranges) {
      for (let start = first; ;) {
        const page = await range({ start, end }, { limit: EXPORT_PAGE_KEYS, revision });
        form.signal.throwIfAborted();
        revision = page.revision;
        const lines = page.kvs.map(
          ({ key, value }) =>
            `${count++ === 0 ? "" : ","}\n{"key":"${btoa(key)}","value":"${btoa(value)}"}`,
        );
        parts.push(new Blob(lines));
        form.progress(t("{count|key|keys}", { count }));
        if (page.count === page.kvs.length) break;
        start = `${page.kvs.at(-1)!.key}\0`;
      }
    }
    const head = `{"prefix":"${btoa(prefix)}","header":{"revision":${revision}},"kvs":[`;
    download(`skein-export-${revision}.json`, [head, ...parts, "\n]}\n"]);
    return t("Exported {count|key|keys}", { count });
  };
  const body = (
    <p>{t("Saves the keys that you may read, at one revision, without history or leases.")}</p>
  );
  openDialog({ title: t("Export"), body, action: t("Export"), submit });
}

/** A file of skeinctl has no prefix, and omits empty values. */
interface KeyFile {
  readonly prefix?: string;
  readonly more?: boolean;
  readonly kvs: readonly { readonly key: string; readonly value?: string }[];
}

/** Moves the keys from the file's prefix to `target`. */
function pairsOf(text: string, target: ByteString | null): Pair[] {
  let file: KeyFile;
  let pairs: Pair[];
  try {
    file = JSON.parse(text) as KeyFile;
    const prefix = atob(file.prefix ?? "");
    pairs = file.kvs.map(({ key, value = "" }) => {
      if (!atob(key).startsWith(prefix)) throw new Error("a key outside the prefix");
      return [(target ?? prefix) + atob(key).slice(prefix.length), atob(value)];
    });
  } catch {
    throw new Error(t("Choose a file from Export, or from skeinctl get -w json."));
  }
  const lacksValues = pairs.length > 0 && file.kvs.every(({ value }) => value === undefined);
  if (lacksValues || file.more === true) {
    throw new Error(t("The file lacks values or keys. Make it without --keys-only and --limit."));
  }
  return pairs;
}

function* batches(pairs: readonly Pair[]): Generator<Pair[]> {
  let batch: Pair[] = [];
  let bytes = 0;
  for (const pair of pairs) {
    const size = 2 * pair[0].length + pair[1].length;
    if (batch.length === BATCH.keys || (batch.length > 0 && bytes + size > BATCH.bytes)) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(pair);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}

async function importFile(form: Form): Promise<string> {
  const target = form.text("target") === "" ? null : unescaped(form.text("target"));
  const pairs = pairsOf(await (form.data.get("file") as File).text(), target);
  const overwrites = form.text("overwrite") !== "";
  const counts = { written: 0, skipped: 0 };
  const summary = () => t("Wrote {written|key|keys}, skipped {skipped} existing", counts);
  for (const batch of batches(pairs)) {
    if (form.signal.aborted) break;
    const success = batch.map(([name, value]) => {
      const key = btoa(name);
      const compare = overwrites ? [] : [{ key, target: "VERSION", version: 0 }];
      return { request_txn: { compare, success: [{ request_put: { key, value: btoa(value) } }] } };
    });
    type Result = { responses: { response_txn: { succeeded?: boolean } }[] };
    const { responses } = await call<Result>("kv/txn", { success });
    for (const { response_txn } of responses)
      counts[response_txn.succeeded ? "written" : "skipped"]++;
    form.progress(summary());
  }
  return summary();
}

export function importPrefix(example: ByteString): void {
  const body = (
    <>
      <Field label={t("File")}>
        <input type="file" name="file" accept=".json" required />
      </Field>
      <Field label={t("New prefix (leave empty to keep the keys' names)")}>
        <input class="mono" name="target" placeholder={escaped(example)} />
      </Field>
      <label>
        <input type="checkbox" name="overwrite" />{" "}
        {t("Overwrite existing keys, which lose their values and leases")}
      </label>
      <p class="muted">
        {t("Keys are written in batches. If the import stops, the keys written so far remain.")}
      </p>
    </>
  );
  openDialog({ title: t("Import"), body, action: t("Import"), submit: importFile });
}
