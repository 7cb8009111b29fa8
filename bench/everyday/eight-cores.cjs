// Node loads this before a member, which then chooses the defaults of a machine with eight cores.

require("node:os").availableParallelism = () => 8;
require("node:module").syncBuiltinESMExports();
