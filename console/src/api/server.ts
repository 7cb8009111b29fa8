/** What serves the page: a member, or `skeinctl console`. */
import { computed, signal } from "@preact/signals";
import type { ExaminedFile } from "../../../src/doctor/diagnosis.ts";

/** A member sets none of the fields. */
export interface Server {
  /** `host:port` of the endpoint that skeinctl uses, or of all given ones if it reaches none. */
  readonly endpoints?: readonly string[];
  /** A random number that tells this run of skeinctl from any later server on its port. */
  readonly instance?: string;
  /** The user of the calls that have no token. */
  readonly user?: string;
  readonly isReadOnly?: boolean;
  /** True if it reads a backup, which has the times of changes. */
  readonly hasTimes?: boolean;
  /** The file that skeinctl reads instead of a cluster. */
  readonly snapshot?: ExaminedFile;
}

/** Null until the first heartbeat. */
export const server = signal<Server | null>(null);
export const isSkeinctl = computed(() => server.value?.endpoints !== undefined);
export const isSnapshot = computed(() => server.value?.snapshot !== undefined);
/** Only for disabling buttons. The server refuses the changes. */
export const isReadOnly = computed(() => server.value?.isReadOnly === true || isSnapshot.value);
