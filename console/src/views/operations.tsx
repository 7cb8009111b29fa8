import { isErrorNamed } from "../../../src/wire/grpc/error-names.ts";
import {
  endpointStatuses,
  type Member,
  memberName,
  type MemberStatus,
  memberStatuses,
  status,
} from "../api/cluster.ts";
import { ApiError, call, Code, revision, stream } from "../api/gateway.ts";
import { isReadOnly, isSkeinctl } from "../api/server.ts";
import { toArray } from "../lib/bytes.ts";
import { size, t, type Text } from "../lib/i18n.ts";
import { type Form, openDialog } from "../ui/dialog.tsx";
import { useQuery } from "../ui/hooks.ts";
import { Card, download, Field, Loaded, Page } from "../ui/parts.tsx";
import {
  ConsoleCommand,
  isDown,
  isUnasked,
  MemberTable,
  plannedName,
  quorumProblem,
  rememberName,
} from "./members.tsx";

const REFRESH_MS = 2000;
/** Compaction and defragmentation take as long as the database is large. */
const NO_TIMEOUT = 0;
const SKIPPED: Text =
  "Not defragmented: {names}. Start or promote them, or add their addresses to --endpoints.";

async function perform(path: string, request: object, timeoutMs?: number): Promise<string> {
  await call(path, request, timeoutMs);
  return t("Done");
}

function urlsField(value: readonly string[] = []) {
  return (
    <Field label={t("Peer URLs, separated by commas")}>
      <input
        class="mono"
        name="urls"
        required
        defaultValue={value.join(",")}
        placeholder="http://10.0.0.4:2380"
      />
    </Field>
  );
}

function urlsOf(form: Form): string[] {
  return form
    .text("urls")
    .split(/[\s,]+/)
    .filter(Boolean);
}

/** Refuses a change after which the cluster would consist of `members` and have no quorum. */
function requireQuorum(members: readonly MemberStatus[], remedy: string): void {
  const problem = quorumProblem(members);
  if (problem !== null) throw new Error(`${problem} ${remedy}`);
}

function without(members: readonly MemberStatus[], id: string): MemberStatus[] {
  return members.filter(({ member }) => member.ID !== id);
}

async function removeMember(ID: string): Promise<string> {
  requireQuorum(without(await memberStatuses(), ID), t("Start or add other members first."));
  return perform("cluster/member/remove", { ID });
}

async function promoteMember(ID: string): Promise<string> {
  const promoted = (await memberStatuses()).map((each) =>
    each.member.ID === ID ? { ...each, member: { ...each.member, isLearner: false } } : each,
  );
  requireQuorum(promoted, t("Start or add other members first."));
  return perform("cluster/member/promote", { ID });
}

function showStartFlags(member: Member, all: readonly Member[]): void {
  const cluster = all.flatMap((each) => each.peerURLs!.map((url) => `${plannedName(each)}=${url}`));
  const flags = [
    `--name ${plannedName(member)}`,
    `--initial-advertise-peer-urls ${member.peerURLs!.join()}`,
    `--initial-cluster ${cluster.join()}`,
    "--initial-cluster-state existing",
  ];
  const body = (
    <pre class="value" tabIndex={0}>
      {flags.join(" \\\n")}
    </pre>
  );
  openDialog({ title: t("Start the new member with these flags"), body });
}

function addMember(): void {
  const submit = async (form: Form): Promise<void> => {
    const name = form.text("name");
    const peerURLs = urlsOf(form);
    const request = { peerURLs, isLearner: form.text("learner") !== "" };
    const members = await memberStatuses();
    if (members.some(({ member }) => plannedName(member) === name))
      throw new Error(t("A member named {name} already exists.", { name }));
    const grown = [...members, { member: { ID: "", ...request } }];
    const down = members.filter((each) => !each.member.isLearner && isDown(each));
    const names = down.map(({ member }) => memberName(member)).join(", ");
    const repair = names && t("Remove or start {names} first.", { names });
    requireQuorum(grown, repair || t("Add it as a learner, and promote it once it runs."));
    type Added = { member: Member; members: Member[] };
    const added = await call<Added>("cluster/member/add", request).catch((error: Error) => {
      throw repair && isErrorNamed(error, "Unhealthy") ? new Error(repair) : error;
    });
    rememberName(added.member, name);
    showStartFlags(added.member, added.members);
  };
  const body = (
    <>
      <Field label={t("Name")}>
        <input name="name" required pattern="[^\s,=]+" />
      </Field>
      {urlsField()}
      <label>
        <input type="checkbox" name="learner" defaultChecked />{" "}
        {t("Add as a learner, which does not count for the quorum until it is promoted")}
      </label>
    </>
  );
  openDialog({ title: t("Add member"), body, action: t("Add member"), submit });
}

/** With etcd, only the leader itself accepts this call. */
async function moveLeader(targetID: string): Promise<string> {
  const leader = (await memberStatuses()).find(({ member }) => member.ID === status.peek()?.leader);
  if (leader?.endpoint === undefined) return perform("skein/members/transfer-leader", { targetID });
  if (isUnasked(leader)) throw new Error(t("Add the leader to --endpoints of skeinctl console."));
  await call("maintenance/transfer-leadership", { targetID }, undefined, leader.endpoint);
  return t("Done");
}

/** A member that is down can only be edited or removed, which is how an operator repairs it. */
function MemberActions({ each, all }: { each: MemberStatus; all: readonly MemberStatus[] }) {
  const { member } = each;
  const { ID } = member;
  const name = plannedName(member);
  const members = all.map((other) => other.member);
  const cutOff = [...without(all, ID), { member }];
  const isNeeded = all.length > 1 && !isDown(each) && quorumProblem(cutOff) !== null;
  const ask = (action: string, options: Omit<Parameters<typeof openDialog>[0], "title">) => (
    <button
      disabled={isReadOnly.value}
      class={options.confirmation ? "quiet danger" : "quiet"}
      onClick={() => openDialog({ title: `${action}: ${name}`, action, ...options })}
    >
      {action}
    </button>
  );
  return (
    <>
      {member.name === undefined && (
        <button class="quiet" onClick={() => showStartFlags(member, members)}>
          {t("Start flags")}
        </button>
      )}
      {!isDown(each) &&
        !member.isLearner &&
        ID !== status.value?.leader &&
        ask(t("Make leader"), {
          body: <p>{t("Writes pause briefly while the leadership moves.")}</p>,
          submit: () => moveLeader(ID),
        })}
      {!isDown(each) &&
        member.isLearner &&
        ask(t("Promote"), {
          body: <p>{t("The member will vote, and count for the quorum.")}</p>,
          submit: () => promoteMember(ID),
        })}
      {ask(t("Edit"), {
        ...(isNeeded && { loss: t("A wrong URL can cost the cluster its quorum.") }),
        body: urlsField(member.peerURLs),
        submit: (form) => perform("cluster/member/update", { ID, peerURLs: urlsOf(form) }),
      })}
      {ask(t("Remove"), {
        loss: t("The member stops, and its data directory can never join this cluster again."),
        confirmation: name,
        submit: () => removeMember(ID),
      })}
    </>
  );
}

function compact(): void {
  openDialog({
    title: t("Compact"),
    loss: t("All older history will be lost, and watchers that still need it will be cancelled."),
    body: (
      <Field label={t("Oldest revision to keep")}>
        <input
          name="revision"
          type="number"
          min={1}
          required
          defaultValue={String(revision.peek())}
        />
      </Field>
    ),
    action: t("Compact"),
    submit: (form) =>
      perform("kv/compaction", { revision: form.text("revision"), physical: true }, NO_TIMEOUT),
  });
}

/** One member at a time, and the leader last. An error stops it, since that member may be busy. */
async function defragmentAll(form: Form): Promise<string> {
  const isLeader = ({ member }: MemberStatus) => Number(member.ID === status.peek()?.leader);
  const members = (await endpointStatuses()).sort((a, b) => isLeader(a) - isLeader(b));
  const skipped: string[] = [];
  for (const { member, reachable, endpoint } of members) {
    const name = memberName(member);
    form.progress(t("Defragmenting {name}…", { name }));
    try {
      if (reachable) await call("maintenance/defragment", {}, NO_TIMEOUT, endpoint);
      else skipped.push(name);
    } catch (error) {
      if (!isErrorNamed(error as Error, "NotSupportedForLearner")) throw error;
      skipped.push(name);
    }
  }
  form.progress("");
  if (skipped.length === 0) return t("Done");
  throw new Error(t(SKIPPED, { names: skipped.join(", ") }));
}

function defragment(members: readonly MemberStatus[]): void {
  const body = (
    <>
      <p>
        {t("No data is lost. The member needs disk space for a second copy of its data meanwhile.")}
      </p>
      {isSkeinctl.peek() && (
        <p>
          {t("The members are defragmented one at a time.")}{" "}
          {t("An etcd member serves no requests until it has finished.")}
        </p>
      )}
      <ConsoleCommand members={members} />
    </>
  );
  const defragmentOwn = () => perform("maintenance/defragment", {}, NO_TIMEOUT);
  const submit = isSkeinctl.peek() ? defragmentAll : defragmentOwn;
  openDialog({ title: t("Defragment"), body, action: t("Defragment"), submit });
}

/** The last message of a snapshot has only its SHA-256. */
const DIGEST_BYTES = 32;

async function saveSnapshot(form: Form): Promise<string> {
  const parts: Blob[] = [];
  let bytes = 0;
  await stream<{ blob?: string }>("maintenance/snapshot", {}, form.signal, ({ blob = "" }) => {
    // The browser can keep blobs on its disk.
    parts.push(new Blob([toArray(atob(blob))]));
    bytes += parts.at(-1)!.size;
    form.progress(size(bytes));
  });
  // Behind a proxy that speaks HTTP/1.0, a broken stream ends like a whole one.
  if (parts.at(-1)?.size !== DIGEST_BYTES) throw new ApiError(Code.network, "no response");
  download(`skein-snapshot-${new Date().toISOString().slice(0, 19).replaceAll(":", "")}.db`, parts);
  return t("Done");
}

function snapshot(): void {
  const body = <p>{t("The file contains all keys, values and password hashes. Keep it safe.")}</p>;
  openDialog({
    title: t("Download snapshot"),
    body,
    action: t("Download"),
    submit: saveSnapshot,
    isCancellable: true,
  });
}

export function Operations() {
  const query = useQuery(memberStatuses, [], { everyMs: REFRESH_MS });
  const { dbSize, dbSizeInUse } = status.value!;
  const free = size(Math.max(0, Number(dbSize) - Number(dbSizeInUse)));
  return (
    <Page title={t("Operations")}>
      <Card
        title={t("Members")}
        tools={
          <button disabled={isReadOnly.value} onClick={addMember}>
            {t("Add member")}
          </button>
        }
      >
        <Loaded query={query}>
          {(members) => (
            <MemberTable
              members={members}
              actions={(each) => <MemberActions each={each} all={members} />}
            />
          )}
        </Loaded>
      </Card>
      <div class="grid tasks">
        <Card title={t("History")}>
          <p>{t("Compaction removes old versions of keys, so that their space can be reused.")}</p>
          <button disabled={isReadOnly.value} onClick={compact}>
            {t("Compact")}
          </button>
        </Card>
        <Card title={t("Disk space")}>
          <p>
            {t("Defragmentation shrinks this member's database file, now by about {free}.", {
              free,
            })}
          </p>
          <button disabled={isReadOnly.value} onClick={() => defragment(query.data ?? [])}>
            {t("Defragment")}
          </button>
        </Card>
        <Card title={t("Backup")}>
          <p>{t("A snapshot is a consistent copy of the database. Restore it with skeinutl.")}</p>
          <button onClick={snapshot}>{t("Download snapshot")}</button>
        </Card>
      </div>
    </Page>
  );
}
