/** The findings of `skeinctl doctor`. */
import {
  commandLines,
  type ConnectionFlags,
  displayed,
  isRepeated,
} from "../../../src/doctor/commands.ts";
import type { Diagnosis } from "../../../src/doctor/diagnosis.ts";
import {
  adviceOf,
  filled,
  type Finding,
  FINDINGS,
  UNCHECKED,
  type Values,
} from "../../../src/doctor/texts.ts";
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

function linesOf(props: FindingsProps, { steps }: Finding): string[] {
  const { flags, inEnvironment } = props.connection;
  const connection = {
    flags: { ...flags, ...(login.value && { user: login.value.user }) },
    inEnvironment,
  };
  return commandLines(steps, connection);
}

/** The advice of a finding, and its commands unless one of the `earlier` findings has them. */
function Remedy(props: FindingsProps & { finding: Finding; earlier: readonly Finding[] }) {
  const { finding, earlier } = props;
  const lines = linesOf(props, finding);
  const advice = say(adviceOf(finding), finding.values);
  const shown = earlier.map((each) => linesOf(props, each));
  if (isRepeated(lines, shown)) return <p>{`${advice} ${t("Use the commands above.")}`}</p>;
  return (
    <>
      <p>{advice}</p>
      <pre class="mono commands" tabIndex={0}>
        {lines.flatMap(displayed).map((line) => (
          <span class={line.startsWith("export ") ? "muted" : undefined}>{line}</span>
        ))}
      </pre>
    </>
  );
}

/** The remedy of the finding `no-space`, for the notice of that alarm. */
export function NoSpaceRemedy(props: FindingsProps) {
  const finding = props.diagnosis.findings.find(({ id }) => id === "no-space");
  return finding ? <Remedy {...props} finding={finding} earlier={[]} /> : null;
}

export function Findings(props: FindingsProps) {
  const findings = props.diagnosis.findings.filter(({ id }) => !SHOWN_ELSEWHERE.includes(id));
  // For a cluster, the notice of the alarm has this finding, above all others.
  const above = findings.filter(({ id }) => id === "no-space" && !isSnapshot.value);
  const rest = findings.filter((finding) => !above.includes(finding));
  return rest.map((finding, at) => (
    <Notice
      tone={finding.severity === "critical" ? "bad" : "warn"}
      title={say(FINDINGS[finding.id][0], finding.values)}
    >
      <Remedy {...props} finding={finding} earlier={[...above, ...rest.slice(0, at)]} />
    </Notice>
  ));
}

export function NotChecked({ diagnosis }: { diagnosis: Diagnosis }) {
  const what = diagnosis.unchecked.map(({ id, values }) => say(UNCHECKED[id], values)).join("; ");
  return what === "" ? null : <small class="muted">{t("Not checked: {what}.", { what })}</small>;
}
