import { load } from "./load.cjs";

export const { testCluster, testMember } = load("src/embed/testing.ts");
