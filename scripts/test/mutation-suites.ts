/** The long suites that plant mutants, which another suite must find. CI runs none of them. */
export const MUTATION_SUITES = {
  "mutation-multiraft": {
    module: "test/sim/multiraft/mutation.ts",
    what: "mutants of the multi-Raft library: which seed finds each; --only PATTERN",
    inCi: false,
  },
  "mutation-federation": {
    module: "test/sim/federation/mutation.ts",
    what: "mutants of federation: which seed of federation-sim finds each; --only PATTERN",
    inCi: false,
  },
  "mutation-events": {
    module: "test/sim/federation/events/mutation.ts",
    what: "mutants of fencing: which seed of federation-events finds each; --only PATTERN",
    inCi: false,
  },
  "mutation-shards": {
    module: "test/sim/shards/mutation.ts",
    what: "mutants of the shard protocols: which seed of shard-sim finds each; --only PATTERN",
    inCi: false,
  },
  "mutation-repair": {
    module: "test/sim/repair/mutation.ts",
    what: "mutants of self-repair: which seed of repair-sim finds each; --only PATTERN",
    inCi: false,
  },
  "mutation-raft": {
    module: "test/raft/mutation/suite.ts",
    what: "mutants of the Raft core: which seed finds each; --only PATTERN",
    inCi: false,
  },
  "mutation-model": {
    module: "test/raft/mutation/model-suite.ts",
    what: "mutants of the Raft core, which the model check alone must find",
    inCi: false,
  },
  "mutation-differential": {
    module: "test/compat/differential/mutation/suite.ts",
    what: "mutants of the server, one at a time, until differential sees each",
    inCi: false,
  },
  "mutation-cluster": {
    module: "test/sim/mutation/suite.ts",
    what: "mutants of the members: which seed of cluster-sim finds each; --only PATTERN",
    inCi: false,
  },
} as const;
