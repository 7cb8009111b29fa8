import type { AuthStore } from "../auth/auth-store.ts";
import type { Authorizer } from "../kv/authorizer.ts";
import type { Lessor } from "../lease/lessor.ts";
import type { Alarms } from "../membership/alarms.ts";
import type { Membership } from "../membership/membership.ts";
import type { KvStore } from "../mvcc/store/store.ts";

/** The replicated state of a replica. Only the applier changes it. */
export interface Stores {
  readonly store: KvStore;
  readonly lessor: Lessor;
  readonly authStore: AuthStore;
  readonly authorizer: Authorizer;
  readonly membership: Membership;
  readonly alarms: Alarms;
}
