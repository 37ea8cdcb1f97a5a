import { type Instruments } from "./instrument.ts";

export interface HealthGauges {
  "weir.dependency.up": { readonly dependency: "postgresql" | "event_log" };
}

export const HEALTH_GAUGES: Instruments<HealthGauges> = {
  "weir.dependency.up": {
    unit: "{dependency}",
    help: "1 if this server can use the dependency, and otherwise 0. Its /readyz says why not. event_log is the log in PostgreSQL or in Kafka.",
    labels: { dependency: ["postgresql", "event_log"] },
  },
};
