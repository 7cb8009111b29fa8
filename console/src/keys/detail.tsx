/** The panel beside the tree: one key, or one prefix. */
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import {
  hasKubernetesMagic,
  isEncrypted,
  kubernetesObject,
  undisguisedObject,
} from "../../../src/kubernetes/recognize.ts";
import { mapCalls, requireSameServer } from "../api/gateway.ts";
import { deleteUnchanged, get, type Kv, range } from "../api/kv.ts";
import { isReadOnly, isSnapshot } from "../api/server.ts";
import {
  type ByteString,
  displayed,
  escaped,
  intersect,
  type KeyRange,
  prefixRange,
  singleKey,
  toArray,
} from "../lib/bytes.ts";
import { hexId, number, size, t } from "../lib/i18n.ts";
import { link, param, setParams } from "../lib/route.ts";
import { openDialog } from "../ui/dialog.tsx";
import { useQuery } from "../ui/hooks.ts";
import { Badge, Choice, download, Empty, Loaded, Notice, shortened } from "../ui/parts.tsx";
import { DeletedKeys } from "./deleted.tsx";
import type { Edit, EditorOptions } from "./editor.tsx";
import { History } from "./history.tsx";
import { exportPrefix } from "./transfer.tsx";
import { RestoreVersion, UndoDeletion, UndoPrefix } from "./undo.tsx";
import { Diff, Value } from "./value.tsx";

function Facts({ facts }: { facts: readonly (readonly [string, ComponentChildren])[] }) {
  return (
    <dl class="facts">
      {facts.map(([name, value]) => (
        <div>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function Conflict() {
  return (
    <Notice
      tone="warn"
      title={t("Conflict: another client has written here meanwhile. Nothing was deleted.")}
    >
      {t("This is the current state. Confirm again to delete it.")}
    </Notice>
  );
}

/** After a conflict, it asks again. `outdated` is then the version that the user had seen. */
function deleteKey(kv: Kv, outdated?: Kv): void {
  const { key } = kv;
  openDialog({
    title: t("Delete key"),
    loss: t("The key {key} and its value will be lost.", { key: shortened(key) }),
    body: outdated && [<Conflict />, <Diff ofKey={key} before={outdated.value} after={kv.value} />],
    action: t("Delete"),
    async submit() {
      if (await deleteUnchanged(singleKey(key), kv.modRevision)) return t("Deleted");
      const current = await get(key);
      return current === null ? t("This key does not exist") : deleteKey(current, kv);
    },
  });
}

function KeyFacts({ kv }: { kv: Kv }) {
  const object = useMemo(() => undisguisedObject(kv.value, kv.key), [kv.modRevision]);
  const lease = kv.lease && hexId(kv.lease);
  return (
    <>
      {object && (
        <p>
          <Badge tone="accent">Kubernetes {object.kind}</Badge> <strong>{object.name}</strong>{" "}
          <span class="muted">{object.apiVersion}</span>
        </p>
      )}
      {isEncrypted(kv.value) && (
        <p>
          <Badge tone="accent">{t("Encrypted by Kubernetes")}</Badge>
        </p>
      )}
      <Facts
        facts={[
          [t("Size"), size(kv.value.length)],
          [t("Version"), kv.version],
          [t("Created at revision"), kv.createRevision],
          [t("Modified at revision"), kv.modRevision],
          [
            t("Lease"),
            lease && !isSnapshot.value ? (
              <a class="mono" href={link("leases", { id: lease })}>
                {lease}
              </a>
            ) : (
              (lease ?? "–")
            ),
          ],
        ]}
      />
    </>
  );
}

/** Loads the editor at its first use. */
export function LazyEditor(props: EditorOptions) {
  const query = useQuery(() => requireSameServer().then(() => import("./editor.tsx")), []);
  return <Loaded query={query}>{({ Editor }) => <Editor {...props} />}</Loaded>;
}

/** An edit would bypass the API server's validation. A manifest stored by a user has no uid. */
function belongsToKubernetes({ key, value }: Kv): boolean {
  if (hasKubernetesMagic(value)) return true;
  return (
    (key.startsWith("/registry/") || value.includes('"uid":')) && kubernetesObject(value) !== null
  );
}

function KeyTools(props: { kv: Kv; tab: "" | "history"; onEdit: (edit: Edit) => void }) {
  const { kv, tab, onEdit } = props;
  return (
    <div class="tools tabs">
      <Choice
        options={[
          ["", t("Value")],
          ["history", t("History")],
        ]}
        value={tab}
        onChange={(to) => setParams({ tab: to })}
      />
      {!isSnapshot.value && (
        <a class="button" href={link("watch", { prefix: escaped(kv.key) })}>
          {t("Watch")}
        </a>
      )}
      <button onClick={() => download("value.bin", [toArray(kv.value)])}>{t("Download")}</button>
      <button class="danger" disabled={isReadOnly.value} onClick={() => deleteKey(kv)}>
        {t("Delete")}
      </button>
      {belongsToKubernetes(kv) ? (
        <Badge>{t("Edit with kubectl")}</Badge>
      ) : (
        <button
          class="primary"
          disabled={isReadOnly.value}
          onClick={() => onEdit({ base: kv, key: kv.key, value: kv.value })}
        >
          {t("Edit")}
        </button>
      )}
    </div>
  );
}

export function KeyDetail({ name }: { name: ByteString }) {
  const query = useQuery(() => get(name), [name], { isLive: true });
  const [edit, setEdit] = useState<Edit | null>(null);
  const [restored, setRestored] = useState<Kv | null>(null);
  const [deletedAt, setDeletedAt] = useState<number | null>(null);
  const tab = param("tab") === "history" ? "history" : "";
  const show = (kv: Kv | null) => {
    const history = (
      <History
        key={String(kv === null)}
        name={name}
        current={kv}
        onRestore={setRestored}
        onUndelete={setDeletedAt}
      />
    );
    if (kv === null)
      return (
        <>
          <strong>{t("This key does not exist")}</strong>
          {history}
        </>
      );
    return (
      <>
        <KeyFacts kv={kv} />
        <KeyTools kv={kv} tab={tab} onEdit={setEdit} />
        {tab === "" ? <Value ofKey={kv.key} value={kv.value} /> : history}
      </>
    );
  };
  return (
    <>
      <h2 class="mono">{shortened(name)}</h2>
      {edit ? (
        <LazyEditor edit={edit} onDone={() => setEdit(null)} />
      ) : restored ? (
        <RestoreVersion version={restored} onClose={() => setRestored(null)} />
      ) : deletedAt !== null ? (
        <UndoDeletion
          keys={singleKey(name)}
          deletedAt={deletedAt}
          onClose={() => setDeletedAt(null)}
        />
      ) : (
        <Loaded query={query}>{show}</Loaded>
      )}
    </>
  );
}

function PrefixSummary({ prefix, ranges }: { prefix: ByteString; ranges: readonly KeyRange[] }) {
  const load = async () => {
    const parts = await mapCalls(ranges, (keys) => range(keys, { count_only: true }));
    const count = parts.reduce((sum, part) => sum + part.count, 0);
    return { count, revision: Math.min(...parts.map(({ revision }) => revision)) };
  };
  const query = useQuery(load, [prefix], { isLive: true });
  const deleteAll = (count: number, revision: number, hadConflict = false): void =>
    openDialog({
      title: t("Delete prefix"),
      loss: t("{count|key|keys} under {prefix} will be lost.", {
        count,
        prefix: shortened(prefix),
      }),
      confirmation: displayed(prefix),
      action: t("Delete"),
      body: hadConflict && <Conflict />,
      async submit() {
        if (await deleteUnchanged(prefixRange(prefix), revision)) return t("Deleted");
        const fresh = await load();
        return deleteAll(fresh.count, fresh.revision, true);
      },
    });
  return (
    <Loaded query={query}>
      {({ count, revision }) => (
        <>
          <Facts facts={[[t("Keys"), number(count)]]} />
          <div class="tools">
            {!isSnapshot.value && (
              <a class="button" href={link("watch", { prefix: escaped(prefix) })}>
                {t("Watch")}
              </a>
            )}
            <button disabled={count === 0} onClick={() => exportPrefix(prefix, ranges)}>
              {t("Export")}
            </button>
            {prefix !== "" && count > 0 && (
              <button
                class="danger"
                disabled={isReadOnly.value}
                onClick={() => deleteAll(count, revision)}
              >
                {t("Delete prefix")}
              </button>
            )}
          </div>
          <Empty icon="file" title={t("Select a key")}>
            {t("Use the arrow keys and Enter in the tree, and / to search.")}
          </Empty>
        </>
      )}
    </Loaded>
  );
}

export function PrefixDetail({
  prefix,
  allowed,
}: {
  prefix: ByteString;
  allowed: readonly KeyRange[];
}) {
  const ranges = rangesToRead(prefix, allowed);
  const tabs = [
    ["", t("Summary")],
    ["deleted", t("Deleted keys")],
    ["undo", t("Undo")],
  ] as const;
  const [tab] = tabs.find(([name]) => name === param("tab")) ?? tabs[0];
  return (
    <>
      <h2 class={prefix && "mono"}>{shortened(prefix) || t("All keys")}</h2>
      <div class="tools tabs">
        <Choice
          options={tabs}
          value={tab}
          onChange={(to) => setParams({ tab: to, folder: escaped(prefix) })}
        />
      </div>
      {tab === "" && <PrefixSummary prefix={prefix} ranges={ranges} />}
      {tab === "deleted" && <DeletedKeys key={prefix} ranges={ranges} />}
      {tab === "undo" && <UndoPrefix key={prefix} prefix={prefix} />}
    </>
  );
}

/** The readable parts of `prefix`. Without any, all of it, so that the refusal is shown. */
export function rangesToRead(
  prefix: ByteString,
  allowed: readonly KeyRange[],
): readonly KeyRange[] {
  const readable = intersect(prefixRange(prefix), allowed);
  return readable.length > 0 ? readable : [prefixRange(prefix)];
}
