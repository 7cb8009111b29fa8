/** Why a request about users or roles fails. Such a request changes nothing. */
export type AuthError =
  | "nameTooLong"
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
