/**
 * The keys of a queue. An item is named `POSITION-UNIQUE`, or `POSITION-UNIQUE/ID` if its producer
 * has given it an id. `NAME/ids/ID` then holds that name.
 */
import { compare, type Op, ops } from "../ops.ts";

/** The keys of one item. */
export interface ItemKeys {
  readonly name: string;
  /** The producer's id, or else the name. */
  readonly id: string;
  readonly item: string | Uint8Array;
  readonly claim: string;
  readonly attempts: string;
  readonly dead: string;
  /** The key in `NAME/ids/`, if the producer has given the item an id. */
  readonly idKey: string | undefined;
  /** What removes the key in `NAME/ids/`, if the item has one. */
  readonly freeId: readonly Op[];
}

/** The prefixes of one queue. */
export class QueueKeys {
  readonly prefix: string;
  readonly items: string;
  readonly claims: string;
  readonly attempts: string;
  readonly ids: string;

  constructor(name: string) {
    this.prefix = `${name}/`;
    this.items = `${name}/items/`;
    this.claims = `${name}/claims/`;
    this.attempts = `${name}/attempts/`;
    this.ids = `${name}/ids/`;
  }

  /** `item` is given as bytes where another program may have written a key that is not UTF-8. */
  of(name: string, item: ItemKeys["item"] = this.items + name): ItemKeys {
    const id = /^\d{16}-\w+\/(.+)$/su.exec(name)?.[1];
    const deleteIfOwn = (key: string): Op =>
      ops.txn({ compare: [compare.value(key, "=", name)], success: [ops.delete(key)] });
    return {
      name,
      id: id ?? name,
      item,
      claim: this.claims + name,
      attempts: this.attempts + name,
      dead: `${this.prefix}dead/${name}`,
      idKey: id === undefined ? undefined : this.ids + id,
      freeId: id === undefined ? [] : [deleteIfOwn(this.ids + id)],
    };
  }
}
