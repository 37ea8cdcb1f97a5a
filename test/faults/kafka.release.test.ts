/** @module-tag kafka */
import { PARTS } from "./platform.ts";
import { testStoringKills } from "./suites.ts";

testStoringKills({ eventLog: "kafka", events: 20_000, kills: 10, parts: PARTS });
