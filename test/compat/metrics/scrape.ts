/** One family of metrics, as a server shows it. */
export interface Family {
  readonly type: string;
  readonly help: string;
  /** Names of labels, without `le`. */
  readonly labels: Set<string>;
  /** Upper bounds of a histogram. */
  readonly bounds: Set<number>;
}

/** All that `/metrics` said. */
export interface Scrape {
  readonly families: ReadonlyMap<string, Family>;
  /** By `name{label="value",…}`, the labels sorted; by the name alone when there are none. */
  readonly samples: ReadonlyMap<string, number>;
}

/** Reads the metrics of the server at `host:port`. */
export async function scrape(endpoint: string): Promise<Scrape> {
  const text = await (await fetch(`http://${endpoint}/metrics`)).text();
  const families = new Map<string, Family>();
  const samples = new Map<string, number>();
  for (const block of text.split(/^# HELP /mu).slice(1)) {
    const [helpLine, typeLine, ...lines] = block.trimEnd().split("\n");
    const [, , name, type] = typeLine.split(" ");
    const help = helpLine.slice(name.length + 1);
    const family: Family = { type, help, labels: new Set(), bounds: new Set() };
    families.set(name, family);
    for (const line of lines) samples.set(...readSample(line, family));
  }
  return { families, samples };
}

/** Returns series and value, and notes the labels in `family`. */
function readSample(line: string, family: Family): [string, number] {
  const labels = [...line.matchAll(/(\w+)="([^"]*)"/gu)];
  for (const [, label, value] of labels) {
    if (label === "le") family.bounds.add(Number(value.replace("Inf", "Infinity")));
    else family.labels.add(label);
  }
  const [name] = line.split(/[{ ]/u);
  const sorted = labels.map(([whole]) => whole).toSorted();
  const series = sorted.length === 0 ? name : `${name}{${sorted.join(",")}}`;
  return [series, Number(line.slice(line.lastIndexOf(" ")))];
}
