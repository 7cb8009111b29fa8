/** Why a request about users or roles fails. Such a request changes nothing. */
export type AuthError =
  | "userEmpty"
  | "userExists"
  | "userNotFound"
  | "roleEmpty"
  | "roleExists"
  | "roleNotFound"
  | "roleNotGranted"
  | "permissionNotGiven"
  | "permissionNotGranted"
  | "invalidAuthManagement"
  | "noPasswordUser"
  | "rootUserMissing"
  | "rootRoleMissing";
