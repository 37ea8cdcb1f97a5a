import { randomInt } from "node:crypto";

import { testAgainstModel } from "./compare.suite.ts";

const seed = Number(process.env["WEIR_FUZZ_SEED"] ?? randomInt(2 ** 28));
process.stdout.write(`To repeat these sequences of the reference model, set WEIR_FUZZ_SEED=${seed}.\n`);
testAgainstModel(seed, 300);
