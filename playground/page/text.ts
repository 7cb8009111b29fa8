import { fill, language } from "../../console/src/lib/i18n.ts";
import chinese from "./zh.json" with { type: "json" };

/** An English text. The compiler refuses one that has no translation. */
export type Text = keyof typeof chinese;

/** Like the console's `t`, with the playground's own texts. */
export function t(text: Text, values: Record<string, string | number> = {}): string {
  return fill(language.value === "zh" ? chinese[text] : text, values);
}
