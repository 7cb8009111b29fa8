/** Translates the finished English messages of the code that the console shares with skeinctl. */
import chinese from "./messages-zh.json" with { type: "json" };

/** In the table, each `{}` matches any text, and `{1}` is the first match, itself translated. */
export function inChinese(message: string): string {
  for (const [english, translation] of Object.entries(chinese)) {
    const pattern = english.replace(/[$()*+.?[\\\]^|]/g, "\\$&").replaceAll("{}", "(.*)");
    const parts = new RegExp(`^${pattern}$`, "s").exec(message);
    if (parts === null) continue;
    return translation.replace(/\{(\d)\}/g, (_, at: string) => inChinese(parts[Number(at)]!));
  }
  return message;
}
