/** Modal forms, and messages about their success. */
import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { t } from "../lib/i18n.ts";
import { useAction } from "./hooks.ts";
import { Failure, Field } from "./parts.tsx";

export interface Form {
  /** Reads a field by its name; empty if it is absent. */
  text(name: string): string;
  readonly data: FormData;
  /** Shows how far long work has come. */
  progress(text: string): void;
  /** Aborted when the dialog closes. */
  readonly signal: AbortSignal;
}

export interface DialogOptions {
  readonly title: string;
  /** For a destructive action: what will be lost. */
  readonly loss?: string;
  /** Text that the user must type to go ahead. */
  readonly confirmation?: string;
  /** Totals, which stay in view while `body` scrolls. */
  readonly summary?: string;
  readonly body?: ComponentChildren;
  /** The label of the button. Without it, the dialog only informs. */
  readonly action?: string;
  /** Does the work and may return a message. After an error, the dialog stays open. */
  readonly submit?: (form: Form) => Promise<string | void>;
  /** True if `submit` changes nothing once `signal` aborts. Other work cannot be dismissed. */
  readonly isCancellable?: boolean;
}

const TOAST_MS = 5000;
const current = signal<DialogOptions | null>(null);
const toast = signal<{ text: string } | null>(null);
const progress = signal("");

export function openDialog(options: DialogOptions): void {
  progress.value = "";
  // An earlier success could be taken for the result of this dialog.
  toast.value = null;
  current.value = options;
}

export function showToast(text: string): void {
  const shown = (toast.value = { text });
  setTimeout(() => toast.peek() === shown && (toast.value = null), TOAST_MS);
}

/** Shows the open dialog and the last message. */
export function Overlays() {
  const options = current.value;
  return (
    <>
      {options && <Dialog key={options} options={options} />}
      <div role="status">{toast.value && <div class="toast">{toast.value.text}</div>}</div>
    </>
  );
}

/** Opens the dialog `element`. Unless `isLocked`, it closes when the address changes. */
function useModal(options: DialogOptions, isLocked: boolean) {
  const element = useRef<HTMLDialogElement>(null);
  const closed = useRef(new AbortController()).current;
  useLayoutEffect(() => {
    element.current!.showModal();
    element.current!.querySelector<HTMLElement>("input, select")?.focus();
    return () => {
      closed.abort();
      if (current.peek() === options) current.value = null;
    };
  }, []);
  useLayoutEffect(() => {
    const leave = () => isLocked || element.current!.close();
    addEventListener("hashchange", leave);
    return () => removeEventListener("hashchange", leave);
  }, [isLocked]);
  return { element, closed };
}

function Dialog({ options }: { options: DialogOptions }) {
  const { title, loss, summary, confirmation, body, action, submit } = options;
  const work = useAction();
  const isLocked = work.isBusy && !options.isCancellable;
  const { element, closed } = useModal(options, isLocked);
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    const data = new FormData(event.target as HTMLFormElement);
    const text = (name: string): string => (data.get(name) as string | null) ?? "";
    work.run(async () => {
      if (text("confirmation") !== (confirmation ?? ""))
        throw new Error(t("The text does not match."));
      const form = {
        data,
        text,
        progress: (now: string) => (progress.value = now),
        signal: closed.signal,
      };
      const message = await submit?.(form);
      element.current?.close();
      if (message) showToast(message);
    });
  };
  const onClose = () => current.peek() === options && (current.value = null);
  return (
    <dialog
      ref={element}
      aria-labelledby="dialog-title"
      // Browsers let a second Escape through `onCancel`, and not all of them know `closedby`.
      closedby={isLocked ? "none" : "closerequest"}
      onCancel={(event) => isLocked && event.preventDefault()}
      onClose={onClose}
    >
      <form onSubmit={onSubmit}>
        <h2 id="dialog-title">{title}</h2>
        {loss && <p class="notice bad">{loss}</p>}
        {summary && <strong>{summary}</strong>}
        {body && <div class="stack dialog-body">{body}</div>}
        {confirmation && (
          <Field label={t("Type {text} to confirm", { text: confirmation })}>
            <input name="confirmation" required autocomplete="off" spellcheck={false} />
          </Field>
        )}
        <Failure error={work.error} />
        <footer class="tools">
          <span class="muted grow" role="status">
            {progress.value} {isLocked && t("This can no longer be cancelled.")}
          </span>
          {/* Otherwise a table would get the focus, and scroll past its heading. */}
          <button
            type="button"
            autofocus
            disabled={isLocked}
            onClick={() => element.current!.close()}
          >
            {action === undefined ? t("Close") : t("Cancel")}
          </button>
          {action && (
            <button class={loss ? "danger solid" : "primary"} aria-busy={work.isBusy}>
              {action}
            </button>
          )}
        </footer>
      </form>
    </dialog>
  );
}
