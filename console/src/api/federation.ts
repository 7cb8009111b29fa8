/** The role of this cluster in a federation. */
import { skeinCall } from "./cluster.ts";

type Role = "PRIMARY" | "STANDBY";

/** The gateway leaves out fields that are zero, false or empty. */
export interface FederationStatus {
  readonly name: string;
  readonly role?: Role;
  readonly epoch?: string;
  readonly serving?: boolean;
  readonly problem?: string;
  readonly clusters?: readonly {
    readonly name: string;
    readonly role: Role;
    readonly lag_ms?: string;
  }[];
}

/** Null if the cluster is in no federation. @throws ApiError */
export async function federationStatus(): Promise<FederationStatus | null> {
  const status = await skeinCall<FederationStatus>("federation/status");
  return status?.role === undefined ? null : status;
}
