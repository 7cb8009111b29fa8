/** Loaded only when a value is shown as YAML. */
import { parseAllDocuments, stringify } from "yaml";

/** Converts JSON to YAML, and returns YAML as it is. Null if the text is neither. */
export function toYaml(text: string, isJson: boolean): string | null {
  const documents = [...parseAllDocuments(text, { intAsBigInt: true, uniqueKeys: false })];
  if (documents.some(({ errors }) => errors.length > 0)) return null;
  return isJson ? stringify(documents[0]!.toJS({ mapAsMap: true })) : text;
}
