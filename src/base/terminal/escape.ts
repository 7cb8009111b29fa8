// Makes text from a cluster or a file safe to print. A terminal acts on control characters, so a
// stored name could otherwise clear the screen or hide a line.

/** For a table: escapes what could control the terminal or has no width. */
export function printable(value: Uint8Array | string): string {
  const text = typeof value === "string" ? value : new TextDecoder().decode(value);
  return text.replace(/[\p{C}\p{M}\p{Zl}\p{Zp}]/gu, (char) => {
    const hex = char.codePointAt(0)!.toString(16);
    return hex.length <= 2 ? `\\x${hex.padStart(2, "0")}` : `\\u{${hex}}`;
  });
}

/** For a sentence or a shell command: replaces each control character with a question mark. */
export function maskControls(text: string): string {
  return text.replaceAll(/\p{C}/gu, "?");
}

/** For a line of YAML: escapes, in YAML's notation, the controls that the YAML library leaves. */
export function printableYaml(line: string): string {
  return line.replaceAll(/(?!\t)[\p{Cc}\p{Bidi_Control}]/gu, (char) => {
    return `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}
