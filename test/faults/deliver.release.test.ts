import { testDeliveryKills } from "./suites.ts";

testDeliveryKills({ events: 2_000, kills: 4 });
