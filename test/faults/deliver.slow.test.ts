import { testDeliveryKills } from "./faults.suite.ts";

testDeliveryKills({ events: 300, kills: 1 });
