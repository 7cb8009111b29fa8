/** The overview of a snapshot file: what `skeinctl doctor --snapshot` prints. */
import type { ExaminedFile } from "../../../src/doctor/diagnosis.ts";
import { partsOf } from "../../../src/doctor/space/parts.ts";
import { number, size, t } from "../lib/i18n.ts";
import { Page } from "../ui/parts.tsx";
import { Findings, NotChecked } from "./findings.tsx";
import { SpaceCards } from "./space.tsx";

export function SnapshotOverview({ file: { database, diagnosis, space } }: { file: ExaminedFile }) {
  const hint = `${database.name} · ${t("Revision")} ${number(space.coverage.revision)}`;
  const title = t("Space: {size}", { size: size(database.fileBytes) });
  return (
    <Page title={t("Overview")} hint={hint}>
      <Findings diagnosis={diagnosis} connection={{ flags: {}, inEnvironment: [] }} />
      <SpaceCards title={title} parts={partsOf(database, space, false)} space={space} />
      <NotChecked diagnosis={diagnosis} />
    </Page>
  );
}
