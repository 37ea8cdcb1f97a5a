import { flag, period, type Period } from "./schemas.ts";
import { type Group } from "./setting.ts";

/** The optional work of the maintain role. */
export interface MaintenanceConfig {
  readonly retention: Period | undefined;
  readonly retentionDrop: boolean;
}

/** The settings behind {@link MaintenanceConfig}. */
export const MAINTENANCE: Group<MaintenanceConfig> = {
  title: "Workers: maintenance",
  settings: {
    retention: {
      name: "WEIR_RETENTION",
      // A shorter period would remove partitions for which events are still accepted.
      schema: period({ months: 4, days: 124 }),
      unit: "period",
      description:
        "How long events are kept in PostgreSQL, by their time attribute. A monthly table partition is detached once all of it is older than this. If unset, events are kept forever.",
    },
    retentionDrop: {
      name: "WEIR_RETENTION_DROP",
      schema: flag,
      default: "false",
      unit: "true or false",
      description:
        "Whether to permanently drop the table partitions that WEIR_RETENTION detaches. Otherwise they are left for the operator.",
    },
  },
  build: (values) => values,
};
