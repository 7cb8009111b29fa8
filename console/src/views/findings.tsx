/** The findings of `skeinctl doctor`. */
import {
  commandLines,
  type ConnectionFlags,
  displayed,
} from "../../../src/programs/doctor/commands.ts";
import type { Diagnosis } from "../../../src/programs/doctor/diagnosis.ts";
import {
  filled,
  type Finding,
  FINDINGS,
  UNCHECKED,
  type Values,
} from "../../../src/programs/doctor/texts.ts";
import { login } from "../api/gateway.ts";
import { isSnapshot } from "../api/server.ts";
import { size, t, type Text, translated } from "../lib/i18n.ts";
import { Notice } from "../ui/parts.tsx";

/** The overview has notices of its own for these, which appear sooner. */
const SHOWN_ELSEWHERE = ["refusing", "federation"];

function say(text: Text, values: Values): string {
  return filled(translated(text), values, size);
}

export interface FindingsProps {
  readonly diagnosis: Diagnosis;
  readonly connection: ConnectionFlags;
}

function commandText(props: FindingsProps, { steps }: Finding): string {
  const { flags, inEnvironment } = props.connection;
  const connection = {
    flags: { ...flags, ...(login.value && { user: login.value.user }) },
    inEnvironment,
  };
  return commandLines(steps, connection).flatMap(displayed).join("\n");
}

function Commands({ text }: { text: string }) {
  return (
    <pre class="mono commands" tabIndex={0}>
      {text}
    </pre>
  );
}

/** The commands of the finding `no-space`, for the notice of that alarm. */
export function NoSpaceCommands(props: FindingsProps) {
  const finding = props.diagnosis.findings.find(({ id }) => id === "no-space");
  return finding ? <Commands text={commandText(props, finding)} /> : null;
}

export function Findings(props: FindingsProps) {
  const findings = props.diagnosis.findings.filter(({ id }) => !SHOWN_ELSEWHERE.includes(id));
  const commands = findings.map((finding) => commandText(props, finding));
  return findings.map(({ id, severity, values }, at) => {
    // For a cluster, the notice of the alarm has these commands.
    if (id === "no-space" && !isSnapshot.value) return null;
    const isRepeated = commands.slice(0, at).some((earlier) => earlier.includes(commands[at]!));
    return (
      <Notice tone={severity === "critical" ? "bad" : "warn"} title={say(FINDINGS[id][0], values)}>
        <p>
          {say(FINDINGS[id][1], values)} {isRepeated && t("Use the commands above.")}
        </p>
        {!isRepeated && <Commands text={commands[at]!} />}
      </Notice>
    );
  });
}

export function NotChecked({ diagnosis }: { diagnosis: Diagnosis }) {
  const what = diagnosis.unchecked.map(({ id, values }) => say(UNCHECKED[id], values)).join("; ");
  return what === "" ? null : <small class="muted">{t("Not checked: {what}.", { what })}</small>;
}
