/** The page: navigation, login, and the current view. */
import { effect } from "@preact/signals";
import { render } from "preact";
import { useEffect } from "preact/hooks";
import { heartbeat, isConnected, refusal, status, statusDenial } from "./api/cluster.ts";
import { currentUser, logIn, login, logOut, needsLogin } from "./api/gateway.ts";
import { isReadOnly, isSkeinctl, isSnapshot, server } from "./api/server.ts";
import { Keys } from "./keys/keys.tsx";
import { t } from "./lib/i18n.ts";
import { hasUnfinishedWork, link, view } from "./lib/route.ts";
import { Brand, Preferences } from "./ui/basics.tsx";
import { Overlays } from "./ui/dialog.tsx";
import { focusOnMount, useAction } from "./ui/hooks.ts";
import { Icon } from "./ui/icon.tsx";
import { Badge, Empty, Failure, Field, Loading, Notice, Unavailable } from "./ui/parts.tsx";
import { Access } from "./views/access.tsx";
import { Insight } from "./views/insight.tsx";
import { Leases } from "./views/leases.tsx";
import { Locks } from "./views/locks.tsx";
import { Operations } from "./views/operations.tsx";
import { Overview } from "./views/overview.tsx";
import { Services } from "./views/services.tsx";
import { SnapshotOverview } from "./views/snapshot.tsx";
import { Watch } from "./views/watch.tsx";

/** In the order of the navigation. `shortcut` is the key that follows `g`. */
const VIEWS = [
  { name: "overview", title: "Overview", shortcut: "o", View: Overview },
  { name: "keys", title: "Keys", shortcut: "k", View: Keys },
  { name: "watch", title: "Watch", shortcut: "w", View: Watch },
  { name: "leases", title: "Leases", shortcut: "l", View: Leases },
  { name: "locks", title: "Locks and elections", shortcut: "e", View: Locks },
  { name: "services", title: "Services", shortcut: "s", View: Services },
  { name: "insight", title: "Insight", shortcut: "i", View: Insight },
  { name: "access", title: "Users and roles", shortcut: "u", View: Access },
  { name: "operations", title: "Operations", shortcut: "p", View: Operations },
] as const;

/** A snapshot file has keys, but no members and no traffic. */
function shownViews() {
  return VIEWS.filter(({ name }) => !isSnapshot.value || name === "overview" || name === "keys");
}

effect(() => {
  const isShown = shownViews().some(({ name }) => name === view.value);
  if (isSnapshot.value && !isShown) location.replace(link("overview"));
});

let lastKey = "";
addEventListener("keydown", (event) => {
  const isTyping = (event.target as Element).closest("input, textarea, select, dialog") !== null;
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const target = lastKey === "g" && VIEWS.find(({ shortcut }) => shortcut === event.key);
  lastKey = event.key;
  if (target) location.hash = link(target.name);
  if (event.key !== "/") return;
  event.preventDefault();
  document.querySelector<HTMLElement>("input[type=search]")?.focus();
});

function Login() {
  const action = useAction();
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    const data = new FormData(event.target as HTMLFormElement);
    action.run(() => logIn(data.get("user") as string, data.get("password") as string));
  };
  return (
    <main class="login">
      <form class="card" onSubmit={onSubmit}>
        <Brand />
        <h1>{t("Log in")}</h1>
        <p class="muted">
          {login.value
            ? t("Your session has ended. Log in again.")
            : t("Use your user name and password for this cluster.")}
        </p>
        {!isSecureContext && (
          <Notice tone="warn" title={t("This connection is not encrypted")}>
            {t("Others on the network can read your password.")}
          </Notice>
        )}
        <Field label={t("User name")}>
          <input name="user" required ref={focusOnMount} autocomplete="username" />
        </Field>
        <Field label={t("Password")}>
          <input name="password" type="password" required autocomplete="current-password" />
        </Field>
        <Failure error={action.error} isChange={false} />
        <button class="primary" aria-busy={action.isBusy}>
          {t("Log in")}
        </button>
        {!isSkeinctl.value && (
          <small class="muted">{t("To log in with a certificate, run: skeinctl console")}</small>
        )}
      </form>
      <Preferences />
    </main>
  );
}

function Sidebar() {
  return (
    <aside>
      <Brand />
      <nav>
        {shownViews().map(({ name, title, shortcut }) => (
          <a href={link(name)} aria-current={name === view.value ? "page" : undefined}>
            <Icon name={name} />
            {t(title)}
            <kbd aria-hidden="true">g {shortcut}</kbd>
          </a>
        ))}
      </nav>
      <footer>
        <p class="muted">
          <span class={`dot ${isConnected.value ? "good" : "bad"}`} />
          {server.value?.snapshot?.database.name ??
            server.value?.endpoints?.join(" ") ??
            location.host}
        </p>
        <div class="tools">
          <strong class="grow">{currentUser.value}</strong>
          {isReadOnly.value && <Badge tone="warn">{t("Read-only")}</Badge>}
          {login.value && (
            <button class="quiet" onClick={logOut}>
              {t("Log out")}
            </button>
          )}
        </div>
        <Preferences />
      </footer>
    </aside>
  );
}

function Banner() {
  if (!isConnected.value && refusal.value.includes("CommonName")) {
    return (
      <Notice tone="bad" title={t("This member does not accept your certificate from a browser")}>
        <p>
          {t("Any web page could make the browser present it. Run this on your machine instead:")}
        </p>
        <pre class="value">
          skeinctl console --endpoints {location.origin} --cacert CA --cert CERT --key KEY
        </pre>
      </Notice>
    );
  }
  if (!isConnected.value) {
    return (
      <Notice tone="bad" title={t("Disconnected")}>
        {refusal.value && <p>{refusal.value}</p>}
        {isSkeinctl.value && refusal.value === "" && (
          <p>{t("Check that skeinctl console still runs, and that the member responds.")}</p>
        )}
        {status.value === null && !isSkeinctl.value && (
          <p>{t("If this page cannot use the member, run: skeinctl console")}</p>
        )}
        <p>{t("This page may be out of date. Reconnecting…")}</p>
      </Notice>
    );
  }
  if (isSnapshot.value || status.value === null || status.value.leader !== undefined) return null;
  return (
    <Notice tone="bad" title={t("No leader")}>
      {t("Writes through this member fail until it reaches a majority. Reads may be stale.")}
    </Notice>
  );
}

function Content() {
  const current = shownViews().find(({ name }) => name === view.value);
  const title = current === undefined ? t("There is no such page") : t(current.title);
  useEffect(() => void (document.title = `${title} · Skein`), [title]);
  if (current === undefined) return <Empty icon="warning" title={title} />;
  const file = server.value?.snapshot;
  if (file && current.View === Overview) return <SnapshotOverview file={file} />;
  if (status.value !== null) return <current.View />;
  if (statusDenial.value !== null) {
    const needsStatus = current.View === Overview || current.View === Operations;
    return needsStatus ? <Unavailable error={statusDenial.value} /> : <current.View />;
  }
  return isConnected.value ? <Loading /> : null;
}

function App() {
  const isLoggedOut = needsLogin.value;
  // An unsaved edit outlasts the end of a session, behind the login form, for the same user.
  const shell = (!isLoggedOut || hasUnfinishedWork()) && (
    <div class="shell" hidden={isLoggedOut}>
      <Sidebar />
      <main>
        <Banner />
        <Content />
        {!isLoggedOut && <Overlays />}
      </main>
    </div>
  );
  return (
    <>
      {isLoggedOut && <Login />}
      {shell}
    </>
  );
}

void heartbeat();
render(<App />, document.body);
