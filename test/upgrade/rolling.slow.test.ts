import { describeRollingUpgrade } from "./rolling.ts";

describeRollingUpgrade();
