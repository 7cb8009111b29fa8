/** Users, roles and their permissions. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Permission, permissionsOf, rangeOf, rolesOf } from "../api/auth.ts";
import { call, mapCalls } from "../api/gateway.ts";
import { wireRange } from "../api/kv.ts";
import { isReadOnly } from "../api/server.ts";
import { prefixRange, singleKey, unescaped } from "../lib/bytes.ts";
import { t } from "../lib/i18n.ts";
import { param } from "../lib/route.ts";
import { type DialogOptions, type Form, openDialog } from "../ui/dialog.tsx";
import { useQuery } from "../ui/hooks.ts";
import { NameInput } from "../ui/name-input.tsx";
import {
  Badge,
  Card,
  Empty,
  Field,
  Loaded,
  Notice,
  Page,
  Search,
  shortened,
  Table,
} from "../ui/parts.tsx";

/** Each user and role takes a call, which goes through the log. So the view is not polled. */
const SHOWN_MAX = 50;
const ACCESS = { READ: "Read", WRITE: "Write", READWRITE: "Read and write" } as const;

/** Makes a button that opens a dialog, sends the request that it yields, and reloads the view. */
type Ask = (
  label: string,
  options: Partial<DialogOptions> & { subject?: string; look?: string; text?: ComponentChildren },
  path: string,
  request: (form: Form) => object,
) => ComponentChildren;

async function load(search: string) {
  const names = async (kind: "user" | "role") =>
    (await call<Record<string, string[] | undefined>>(`auth/${kind}/list`))[`${kind}s`] ?? [];
  const [userNames, roleNames] = await Promise.all([names("user"), names("role")]);
  const [someUsers, someRoles] = [userNames, roleNames].map((all) =>
    all.filter((name) => name.includes(search)),
  );
  return {
    isEnabled: (await call<{ enabled?: boolean }>("auth/status")).enabled === true,
    isPartial: Math.max(someUsers.length, someRoles.length) > SHOWN_MAX,
    roleNames,
    users: await mapCalls(someUsers.slice(0, SHOWN_MAX), async (name) => ({
      name,
      roles: await rolesOf(name),
    })),
    roles: await mapCalls(someRoles.slice(0, SHOWN_MAX), async (role) => ({
      role,
      permissions: await permissionsOf(role),
    })),
  };
}

type Data = Awaited<ReturnType<typeof load>> & { ask: Ask };

function NameField() {
  return (
    <Field label={t("Name")}>
      <input name="name" required autocomplete="off" />
    </Field>
  );
}

function PasswordFields() {
  return (
    <>
      <Field label={t("Password")}>
        <input name="password" type="password" required autocomplete="new-password" />
      </Field>
      <Field label={t("Repeat the password")}>
        <input name="repeated" type="password" required autocomplete="new-password" />
      </Field>
    </>
  );
}

function passwordOf(form: Form): string {
  if (form.text("password") !== form.text("repeated")) throw new Error(t("The passwords differ."));
  return form.text("password");
}

function roleField(roleNames: readonly string[], held: readonly string[]) {
  return (
    <Field label={t("Role")}>
      <select name="role" required>
        <option value="" />
        {[...new Set([...roleNames, "root"])]
          .filter((role) => !held.includes(role))
          .map((role) => (
            <option value={role}>{role}</option>
          ))}
      </select>
    </Field>
  );
}

function addUserButton(ask: Ask) {
  const body = (
    <>
      <NameField />
      <PasswordFields />
    </>
  );
  return ask(t("Add user"), { body, look: "" }, "user/add", (form) => ({
    name: form.text("name"),
    password: passwordOf(form),
  }));
}

function Users({ users, roleNames, ask }: Data) {
  const rows = users.map(({ name, roles }) => (
    <tr key={name}>
      <td>
        <strong>{name}</strong>
      </td>
      <td>
        {roles.map((role) => (
          <Badge tone={role === "root" ? "accent" : "plain"}>
            {role}
            {ask(
              t("Revoke"),
              { text: "×", loss: t("{name} will lose the role {role}.", { name, role }) },
              "user/revoke",
              () => ({ name, role }),
            )}
          </Badge>
        ))}
      </td>
      <td class="right">
        {ask(
          t("Grant role"),
          { subject: name, body: roleField(roleNames, roles) },
          "user/grant",
          (form) => ({
            user: name,
            role: form.text("role"),
          }),
        )}
        {ask(
          t("Change password"),
          { subject: name, body: <PasswordFields /> },
          "user/changepw",
          (form) => ({
            name,
            password: passwordOf(form),
          }),
        )}
        {ask(
          t("Delete"),
          {
            loss: t("The user {name} will be deleted, and its clients will lose access.", { name }),
          },
          "user/delete",
          () => ({ name }),
        )}
      </td>
    </tr>
  ));
  return (
    <Card title={t("Users")} tools={addUserButton(ask)}>
      {rows.length === 0 ? (
        <Empty icon="access" title={t("No users")} />
      ) : (
        <Table head={[t("Name"), t("Roles"), ""]}>{rows}</Table>
      )}
    </Card>
  );
}

function PermissionFields() {
  const [scope, setScope] = useState("prefix");
  return (
    <>
      <Field label={t("Access")}>
        <select name="access">
          {Object.entries(ACCESS).map(([value, label]) => (
            <option value={value}>{t(label)}</option>
          ))}
        </select>
      </Field>
      <Field label={t("Applies to")}>
        <select name="scope" onChange={(event) => setScope(event.currentTarget.value)}>
          <option value="prefix">{t("Prefix")}</option>
          <option value="key">{t("One key")}</option>
          <option value="range">{t("Range")}</option>
          <option value="all">{t("All keys")}</option>
        </select>
      </Field>
      {scope !== "all" && (
        <NameInput
          label={t(scope === "prefix" ? "Prefix" : "Key")}
          name="key"
          input={{ required: true }}
        />
      )}
      {scope === "range" && (
        <NameInput
          label={t("End of the range (not included)")}
          name="end"
          input={{ required: true }}
        />
      )}
    </>
  );
}

function permissionOf(form: Form): object {
  const scope = form.text("scope");
  const start = unescaped(form.text("key"));
  const end = unescaped(form.text("end"));
  if (scope === "range" && end <= start && end !== "\0")
    throw new Error(t("The end of the range must come after its start."));
  const keys =
    scope === "key" ? singleKey(start) : scope === "range" ? { start, end } : prefixRange(start);
  return { permType: form.text("access"), ...wireRange(keys) };
}

/** A key range in short: `key (one key)`, `prefix*` or `[start, end)`. */
export function scopeOf(keys: Pick<Permission, "key" | "range_end">): string {
  const { start, end } = rangeOf(keys);
  if (start === "" && end === "") return t("All keys");
  if (end === singleKey(start).end) return t("{key} (one key)", { key: shortened(start) });
  if (end === prefixRange(start).end) return `${shortened(start)}*`;
  return `[${shortened(start)}, ${shortened(end) || "∞"})`;
}

function Roles({ roles, ask }: Data) {
  const add = ask(t("Add role"), { body: <NameField />, look: "" }, "role/add", (form) => ({
    name: form.text("name"),
  }));
  const show = (role: string, permission: Permission) => {
    const { key, range_end, permType = "READ" } = permission;
    const loss = t("Users with the role {role} will lose this permission on {scope}.", {
      role,
      scope: scopeOf(permission),
    });
    return (
      <div class="permission">
        <Badge tone={permType === "READ" ? "plain" : "warn"}>{t(ACCESS[permType])}</Badge>
        <span class="mono">{scopeOf(permission)}</span>
        {ask(t("Revoke"), { text: "×", loss }, "role/revoke", () => ({ role, key, range_end }))}
      </div>
    );
  };
  const rows = roles.map(({ role, permissions }) => (
    <tr key={role}>
      <td>
        <strong>{role}</strong>
      </td>
      <td>
        {role === "root" ? (
          <Badge tone="accent">{t("Everything")}</Badge>
        ) : (
          permissions.map((each) => show(role, each))
        )}
      </td>
      <td class="right">
        {role !== "root" &&
          ask(
            t("Grant permission"),
            { subject: role, body: <PermissionFields /> },
            "role/grant",
            (form) => ({
              name: role,
              perm: permissionOf(form),
            }),
          )}
        {ask(
          t("Delete"),
          {
            loss: t("The role {role} will be deleted, and its users will lose its permissions.", {
              role,
            }),
          },
          "role/delete",
          () => ({ role }),
        )}
      </td>
    </tr>
  ));
  return (
    <Card title={t("Roles")} tools={add}>
      {rows.length === 0 ? (
        <Empty icon="locks" title={t("No roles")} />
      ) : (
        <Table head={[t("Name"), t("Permissions"), ""]}>{rows}</Table>
      )}
    </Card>
  );
}

export function Access() {
  const search = param("name");
  const query = useQuery(() => load(search), [search]);
  const ask: Ask = (label, { subject, look, text, ...options }, path, request) => {
    const submit = async (form: Form): Promise<string> => {
      await call(`auth/${path}`, request(form));
      query.reload();
      return t("Done");
    };
    const title = subject === undefined ? label : `${label}: ${subject}`;
    const open = () => openDialog({ title, action: label, submit, ...options });
    const style = look ?? (text ? "cross" : options.loss ? "quiet danger" : "quiet");
    return (
      <button class={style} disabled={isReadOnly.value} aria-label={label} onClick={open}>
        {text ?? label}
      </button>
    );
  };
  const loss = t(
    "Clients without a user will lose access. Keep the root password: it cannot be recovered.",
  );
  const tools = (
    <>
      <Search name="name" label={t("Search by name")} />
      <button onClick={() => query.reload()}>{t("Refresh")}</button>
    </>
  );
  return (
    <Page title={t("Users and roles")} tools={tools}>
      <Loaded query={query}>
        {(data) => (
          <>
            {!data.isEnabled && (
              <Notice tone="warn" title={t("Authentication is off")}>
                <p>
                  {t("Anyone can change everything. First add the user root, with the role root.")}
                </p>
                {ask(t("Enable authentication"), { loss, look: "" }, "enable", () => ({}))}
              </Notice>
            )}
            {data.isPartial && (
              <Notice tone="warn" title={t("This list may be incomplete")}>
                {t("Search by name")}
              </Notice>
            )}
            <Users {...data} ask={ask} />
            <Roles {...data} ask={ask} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
