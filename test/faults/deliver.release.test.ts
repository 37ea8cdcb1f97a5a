import { testDeliveryKills } from "./faults.suite.ts";

testDeliveryKills({ events: 2_000, kills: 4 });
