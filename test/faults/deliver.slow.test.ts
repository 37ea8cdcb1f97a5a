import { testDeliveryKills } from "./faults.suite.ts";

testDeliveryKills({ events: 600, kills: 1 });
