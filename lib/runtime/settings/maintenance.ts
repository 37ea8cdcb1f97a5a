import { type RetentionRule } from "#core/retention/rule.ts";

import { duration, flag, integer, period } from "./schemas.ts";
import { defineGroup } from "./setting.ts";
import { checkShortRetention, shortDays, shortSources } from "./short-retention.ts";

/** The optional work of the maintain role. */
export const MAINTENANCE = defineGroup({
  title: "Workers: maintenance",
  settings: {
    retention: {
      name: "WEIR_RETENTION",
      schema: period({ months: 1, days: 1 }),
      unit: "period",
      description:
        "How long events are kept, by their time attribute. A table partition is detached once all of it is older than this. Partitions are days up to 31d, weeks below 4mo, and otherwise months. It needs WEIR_RETENTION_DROP. Set both for weir migrate too. A first or shorter period needs weir retention confirm. If unset, events are kept forever.",
    },
    retentionDrop: {
      name: "WEIR_RETENTION_DROP",
      schema: flag,
      unit: "true or false",
      description:
        "Whether to permanently drop the table partitions that WEIR_RETENTION detaches. If false, they are left for you to archive: they free no space, and erasure skips them.",
    },
    retentionShort: {
      name: "WEIR_RETENTION_SHORT",
      schema: shortDays,
      unit: "days",
      description:
        "How long the events of WEIR_RETENTION_SHORT_SOURCES are kept, such as 7d. Weir then deletes them for good, a day at a time. WEIR_RETENTION must be unset or at least 4mo.",
    },
    retentionShortSources: {
      name: "WEIR_RETENTION_SHORT_SOURCES",
      schema: shortSources,
      unit: "list",
      description:
        "The sources that get WEIR_RETENTION_SHORT: exact names, or prefixes that end in *, such as /api,/devices/*. Each needs a table or an OpenSearch index for every day that is kept and three more, and there may be 40 of those in all.",
    },
    retentionGraceMs: {
      name: "WEIR_RETENTION_GRACE",
      advanced: true,
      schema: duration("0s", "12h"),
      default: "1h",
      unit: "duration",
      description:
        "How long after Weir has received an event it waits before WEIR_RETENTION or WEIR_RETENTION_SHORT may remove the event, so that tails can read an event that arrives late.",
    },
    accountingRetention: {
      name: "WEIR_RETENTION_ACCOUNTING",
      schema: period({ months: 1, days: 1 }),
      unit: "period",
      description:
        "How long the rows of resolved dead letters, replays and skipped offsets are kept in PostgreSQL. Unresolved dead letters, unacknowledged skips, and rows about records that the event log still has, are always kept. If unset, all are kept forever.",
    },
    auditLogRetention: {
      name: "WEIR_RETENTION_AUDIT_LOG",
      schema: period({ months: 1, days: 1 }),
      unit: "period",
      description: "How long the entries of the audit log are kept. If unset, they are kept forever.",
    },
    maxTablePartitions: {
      name: "WEIR_MAX_TABLE_PARTITIONS",
      advanced: true,
      schema: integer(0, 1_300),
      default: "60",
      unit: "partitions",
      description:
        "Workers create no table partition for imported history once this many partitions exist. Further months go to the default partition. A search without a time range locks every partition, so raise PostgreSQL's max_locks_per_transaction with it.",
    },
  },
  rules: [
    {
      keys: ["retention", "retentionDrop"],
      check({ retention, retentionDrop }, report) {
        if (retention !== undefined && retentionDrop === undefined)
          report(
            "WEIR_RETENTION_DROP",
            "is not set, and WEIR_RETENTION needs it. Set it to true to delete expired events for good, or to false to keep them for you to archive, where they take space and erasure skips them.",
          );
      },
    },
    {
      keys: ["retention", "retentionDrop", "retentionShort", "retentionShortSources"],
      check: checkShortRetention,
    },
  ],
  build({
    retention: age,
    retentionDrop: drop = false,
    retentionShort: days,
    retentionShortSources: sources,
    ...rest
  }) {
    const short = days === undefined || sources === undefined ? undefined : { days, sources };
    const retention: RetentionRule = { age, drop, short };
    return { ...rest, retention };
  },
});
