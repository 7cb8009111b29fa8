import { load } from "./load.cjs";

export const { StartError, startMember } = load("src/index.ts");
