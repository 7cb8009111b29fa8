// A folder that `skeinutl init` or `skeinctl grant` has written for a client.

import { readTextFile } from "../base/node/text-file.ts";

/** The settings in a folder, by the names of etcdctl's flags. */
export type FolderSettings = Readonly<Record<"endpoints" | "cacert" | "cert" | "key", string>>;

/**
 * Reads the folder `dir`. `isSet` tells which flags or variables the user has set as well.
 * @throws RangeError for another kind of folder, or if two identities would be mixed.
 */
export function folderSettings(dir: string, isSet: (flag: string) => boolean): FolderSettings {
  const other = ["cacert", "cert", "key"].find(isSet);
  if (other !== undefined) {
    const variable = `ETCDCTL_${other.toUpperCase()}`;
    throw new RangeError(
      `the folder ${dir} has its own certificates. Drop --${other} or ${variable}`,
    );
  }
  const remedy = "Name the folder admin that skeinutl init wrote, or that of an application";
  let urls: string[] | null;
  try {
    // Text: the file has one URL on each line.
    urls = readTextFile(`${dir}/endpoints`).match(/[^\s,]+/gu);
  } catch (error) {
    throw new RangeError(`cannot use the folder ${dir}: ${(error as Error).message}. ${remedy}`);
  }
  if (urls === null) throw new RangeError(`${dir}/endpoints is empty. Write one URL on each line`);
  return {
    endpoints: urls.join(","),
    cacert: `${dir}/ca.crt`,
    cert: `${dir}/client.crt`,
    key: `${dir}/client.key`,
  };
}
