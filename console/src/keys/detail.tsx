/** The panel beside the tree: one key, or one prefix. */
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { mapCalls } from "../api/gateway.ts";
import { deleteUnchanged, get, type Kv, range } from "../api/kv.ts";
import {
  type Bytes,
  escaped,
  intersect,
  type KeyRange,
  prefixRange,
  singleKey,
  toArray,
} from "../lib/bytes.ts";
import { kubernetesObject } from "../lib/formats.ts";
import { hexId, number, size, t } from "../lib/i18n.ts";
import { link, param, setParams } from "../lib/route.ts";
import { openDialog } from "../ui/dialog.tsx";
import { useQuery } from "../ui/hooks.ts";
import { Badge, Choice, download, Empty, Loaded, shortened } from "../ui/parts.tsx";
import { type Edit, Editor } from "./editor.tsx";
import { History } from "./history.tsx";
import { exportPrefix } from "./transfer.tsx";
import { Value } from "./value.tsx";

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

async function remove(keys: KeyRange, revision: number): Promise<string> {
  if (await deleteUnchanged(keys, revision)) return t("Deleted");
  throw new Error(t("Conflict: another client has written here meanwhile. Nothing was deleted."));
}

function deleteKey({ key, modRevision }: Kv): void {
  openDialog({
    title: t("Delete key"),
    loss: t("The key {key} and its value will be lost.", { key: shortened(key) }),
    action: t("Delete"),
    submit: () => remove(singleKey(key), modRevision),
  });
}

function KeyFacts({ kv }: { kv: Kv }) {
  const object = useMemo(() => kubernetesObject(kv.value), [kv.modRevision]);
  const lease = kv.lease && hexId(kv.lease);
  return (
    <>
      {object && (
        <p>
          <Badge tone="accent">Kubernetes {object.kind}</Badge> <strong>{object.name}</strong>{" "}
          <span class="muted">{object.apiVersion}</span>
        </p>
      )}
      {kv.value.startsWith("k8s:enc:") && (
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
            lease ? (
              <a class="mono" href={link("leases", { id: lease })}>
                {lease}
              </a>
            ) : (
              "–"
            ),
          ],
        ]}
      />
    </>
  );
}

/** The list stays as it was opened, so that a busy key does not move it under the pointer. */
function FrozenHistory(props: { current: Kv; onRestore: (value: Bytes) => void }) {
  const [newest, setNewest] = useState(props.current);
  return (
    <>
      {newest.modRevision !== props.current.modRevision && (
        <button onClick={() => setNewest(props.current)}>{t("Show newer versions")}</button>
      )}
      <History key={newest} newest={newest} {...props} />
    </>
  );
}

export function KeyDetail({ name }: { name: Bytes }) {
  const query = useQuery(() => get(name), [name], { isLive: true });
  const [edit, setEdit] = useState<Edit | null>(null);
  const tab = param("tab") === "history" ? "history" : "";
  const show = (kv: Kv | null) => {
    if (kv === null) return <Empty icon="keys" title={t("This key does not exist")} />;
    const startEdit = (value: Bytes): void => setEdit({ base: kv, key: name, value });
    return (
      <>
        <KeyFacts kv={kv} />
        <div class="tools tabs">
          <Choice
            options={[
              ["", t("Value")],
              ["history", t("History")],
            ]}
            value={tab}
            onChange={(to) => setParams({ tab: to })}
          />
          <a class="button" href={link("watch", { prefix: escaped(name) })}>
            {t("Watch")}
          </a>
          <button onClick={() => download("value.bin", [toArray(kv.value)])}>
            {t("Download")}
          </button>
          <button class="danger" onClick={() => deleteKey(kv)}>
            {t("Delete")}
          </button>
          <button class="primary" onClick={() => startEdit(kv.value)}>
            {t("Edit")}
          </button>
        </div>
        {tab === "" ? (
          <Value value={kv.value} />
        ) : (
          <FrozenHistory current={kv} onRestore={startEdit} />
        )}
      </>
    );
  };
  return (
    <>
      <h2 class="mono">{shortened(name)}</h2>
      {edit ? (
        <Editor edit={edit} onDone={() => setEdit(null)} />
      ) : (
        <Loaded query={query}>{show}</Loaded>
      )}
    </>
  );
}

export function PrefixDetail({ prefix, allowed }: { prefix: Bytes; allowed: readonly KeyRange[] }) {
  const ranges = intersect(prefixRange(prefix), allowed);
  const load = async () => {
    const parts = await mapCalls(ranges, (keys) => range(keys, { count_only: true }));
    const count = parts.reduce((sum, part) => sum + part.count, 0);
    return { count, revision: Math.min(...parts.map(({ revision }) => revision)) };
  };
  const query = useQuery(load, [prefix], { isLive: true });
  const deleteAll = (count: number, revision: number): void =>
    openDialog({
      title: t("Delete prefix"),
      loss: t("{count|key|keys} under {prefix} will be lost.", {
        count,
        prefix: shortened(prefix),
      }),
      confirmation: escaped(prefix),
      action: t("Delete"),
      submit: () => remove(prefixRange(prefix), revision),
    });
  return (
    <>
      <h2 class={prefix && "mono"}>{shortened(prefix) || t("All keys")}</h2>
      <Loaded query={query}>
        {({ count, revision }) => (
          <>
            <Facts facts={[[t("Keys"), number(count)]]} />
            <div class="tools">
              <a class="button" href={link("watch", { prefix: escaped(prefix) })}>
                {t("Watch")}
              </a>
              <button disabled={count === 0} onClick={() => exportPrefix(prefix, ranges)}>
                {t("Export")}
              </button>
              {prefix !== "" && count > 0 && (
                <button class="danger" onClick={() => deleteAll(count, revision)}>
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
    </>
  );
}
