import { testDeliveryKills } from "./suites.ts";

testDeliveryKills({ events: 600, kills: 1 });
