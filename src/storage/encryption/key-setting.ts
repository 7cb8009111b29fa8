/** The part of a member's configuration that says where its master keys come from. */
export interface KeySetting {
  /** Both are empty without encryption at rest. */
  readonly encryptionKey: { readonly file: string; readonly command: string };
}

/** True if the flags name a key, so that the member encrypts its files. */
export function hasEncryptionKey({ encryptionKey }: KeySetting): boolean {
  return encryptionKey.file !== "" || encryptionKey.command !== "";
}
