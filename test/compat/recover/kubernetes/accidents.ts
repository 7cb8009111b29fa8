/** Single accidents. Each strikes the last frame of a record, whose database has all entries. */
import type { Prng } from "../../../../src/base/prng.ts";
import { singleDamages } from "../damage.ts";
import { BLOCK_BYTES, bytesOf, DATABASE, type Files, segmentsOf, withBytes } from "../files.ts";
import { readBuckets, readEntries } from "../formats.ts";
import { liveAt } from "../history.ts";
import type { ServerRecord } from "../record.ts";

/** Damages the files of the last frame. */
type Accident = (record: ServerRecord, prng: Prng) => Files;
/** A byte of a file. */
interface Place {
  readonly name: string;
  readonly offset: number;
}
/** Chooses where an accident strikes. */
type Aim = (record: ServerRecord, prng: Prng) => Place;
type Harm = (files: Files, place: Place, prng: Prng) => Files;

const META_PAGES = [0, 1];
/** The magic of a stored object, and the tags and lengths of its type and its body. */
const FRAMING_BYTES = 24;
/** A record has about this many writes that span several blocks. */
const LONG_ENTRIES = 15;

function lastFiles({ frames }: ServerRecord): Files {
  return frames.at(-1)!.files;
}

function databaseOf(record: ServerRecord): Buffer {
  return bytesOf(lastFiles(record).get(DATABASE)!);
}

/** Any byte of a page that is in use. Damage to a free page would test little. */
const inDatabase: Aim = (record, prng) => {
  const pages = [...readBuckets(databaseOf(record)).values()].flatMap((bucket) => bucket.pages);
  const offset = prng.pick([...META_PAGES, ...pages]) * BLOCK_BYTES + prng.below(BLOCK_BYTES);
  return { name: DATABASE, offset };
};

const inLog: Aim = (record, prng) => {
  const name = segmentsOf(lastFiles(record)).at(-1)!;
  const { end } = readEntries(bytesOf(lastFiles(record).get(name)!)).at(-1)!;
  return { name, offset: prng.below(end) };
};

/** The middle of a long write, whose value the WAL can then no longer confirm. */
const inLongEntry: Aim = (record, prng) => {
  const name = segmentsOf(lastFiles(record)).at(-1)!;
  const entries = readEntries(bytesOf(lastFiles(record).get(name)!));
  const { end, data } = prng.pick(
    entries.sort((a, b) => b.data.length - a.data.length).slice(0, LONG_ENTRIES),
  );
  return { name, offset: end - Math.floor(data.length / 2) };
};

/** A byte in the live value of one of the three oldest objects whose keys match. */
function inOldObject(pattern: RegExp, choose: (valueBytes: number, prng: Prng) => number): Aim {
  return (record, prng) => {
    const live = [...liveAt(record.history.changes, Infinity).values()];
    const matching = live.filter(({ key }) => pattern.test(key));
    const { revision, kv } = prng.pick(
      matching.sort((a, b) => a.revision - b.revision).slice(0, 3),
    );
    const file = databaseOf(record);
    const { pairs } = readBuckets(file).get("key")!;
    const [, stored] = pairs.find(([id]) => Number(id.readBigUInt64BE(0)) === revision)!;
    const start = stored.byteOffset - file.byteOffset + stored.indexOf(kv!.value);
    return { name: DATABASE, offset: start + choose(kv!.value.length, prng) };
  };
}

/** Changes the block that has a place. */
function inBlock(change: (block: Buffer, file: Buffer, prng: Prng) => void): Harm {
  return (files, { name, offset }, prng) => {
    const image = files.get(name)!;
    const start = offset - (offset % BLOCK_BYTES);
    const length = Math.max(image.blocks.length * BLOCK_BYTES, start + BLOCK_BYTES);
    const bytes = Buffer.concat(image.blocks, length);
    change(bytes.subarray(start, start + BLOCK_BYTES), bytes, prng);
    return withBytes(files, name, bytes);
  };
}

const zeros = inBlock((block) => block.fill(0));
/** Random bytes, a block of a text file, or a block that belongs elsewhere in the same file. */
const foreignBytes = inBlock((block, file, prng) => {
  const source = prng.below(3);
  if (source === 0) prng.fill(block);
  else if (source === 1) block.fill("Jan  2 15:04:05 node kubelet[812]: the node is ready\n");
  else file.copy(block, 0, prng.below(file.length / BLOCK_BYTES) * BLOCK_BYTES);
});
const flippedBit: Harm = (files, place, prng) => {
  const flip = (block: Buffer) => void (block[place.offset % BLOCK_BYTES]! ^= 1 << prng.below(8));
  return inBlock(flip)(files, place, prng);
};
const shortFile: Harm = (files, { name, offset }) =>
  withBytes(files, name, bytesOf(files.get(name)!).subarray(0, offset), offset);

function accident(harm: Harm, aim: Aim, before: Accident = lastFiles): Accident {
  return (record, prng) => harm(before(record, prng), aim(record, prng), prng);
}

function without(pattern: RegExp): Accident {
  return (record) => new Map([...lastFiles(record)].filter(([name]) => !pattern.test(name)));
}

function singleDamage(name: string): Accident {
  return (record, prng) => {
    // `singleDamages` also makes damage that needs an earlier frame.
    const frames = [record.frames[0]!, ...record.frames];
    return singleDamages({ ...record, frames }, prng).find((each) => each.name === name)!.files;
  };
}

/** After this accident etcd starts, and serves a few keys. */
export const lostRoot = singleDamage("the root of the keys is an old leaf");

/** These leave the database intact, so a recovery may lose at most the last seconds. */
export const LOG_ACCIDENTS: Readonly<Record<string, Accident>> = {
  "zeros in the WAL": accident(zeros, inLog),
  "zeros in a long write of the WAL": accident(zeros, inLongEntry),
  "foreign bytes in the WAL": accident(foreignBytes, inLog),
  "a flipped bit in the WAL": accident(flippedBit, inLog),
  "a short WAL": accident(shortFile, inLog),
  "a missing WAL": without(/\.wal$/),
  "missing .snap files": without(/\.snap$/),
};

/** These may destroy the only copy of an object. */
export const DATABASE_ACCIDENTS: Readonly<Record<string, Accident>> = {
  "zeros in db": accident(zeros, inDatabase),
  "foreign bytes in db": accident(foreignBytes, inDatabase),
  "a flipped bit in db": accident(flippedBit, inDatabase),
  "a short db": accident(shortFile, inDatabase),
  "a missing db": without(/\/db$/),
  "zeros in an old definition": accident(
    zeros,
    inOldObject(/customresourcedefinitions/, (bytes) => Math.floor(bytes / 2)),
  ),
  "zeros in an old Deployment": accident(
    zeros,
    inOldObject(/\/deployments\//, () => 0),
  ),
  "a torn commit, and a flipped bit in the framing of an old Secret": accident(
    flippedBit,
    inOldObject(/\/secrets\//, (_, prng) => prng.below(FRAMING_BYTES)),
    singleDamage("the last commit is torn"),
  ),
};
