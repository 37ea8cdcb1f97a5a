import { type Age, subtractAge } from "#core/store/age.ts";
import { type StoreMaintenance, type Task } from "#core/store/maintenance.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Admin } from "#event-log/log.ts";
import { deleteAccountingRows } from "#postgres/accounting/retention.ts";
import { deleteEntries } from "#postgres/audit/entries.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Telemetry } from "#runtime/telemetry.ts";

/** Options for {@link rowRetentionTasks}. */
export interface RowRetentionOptions {
  readonly db: Database;
  readonly store: Pick<StoreMaintenance<unknown>, "retentionTime">;
  readonly admin: Pick<Admin, "logRanges">;
  readonly telemetry: Telemetry;
  readonly topics: { readonly events: string; readonly deadLetters: string };
  /** How long resolved dead letters, replays and skips are kept; undefined means forever. */
  readonly accounting: Age | undefined;
  /** How long audit entries are kept; undefined means forever. */
  readonly auditLog: Age | undefined;
}

/** The daily tasks that delete expired rows of dead letters, replays, skips and audit entries. */
export function rowRetentionTasks(options: RowRetentionOptions): readonly Task[] {
  const { db, store, admin, telemetry, topics } = options;
  const startsOf = async (topic: string) => ({ topic, starts: await admin.logRanges(topic) });
  const task = (
    name: string,
    age: Age | undefined,
    remove: (cutoff: Date, signal: AbortSignal) => Promise<void>,
  ): Task[] =>
    age === undefined
      ? []
      : [
          {
            name,
            everyMs: DAY_MS,
            run: async (clock, signal) => remove(subtractAge(await store.retentionTime(clock), age), signal),
          },
        ];
  return [
    ...task("audit log retention", options.auditLog, async (cutoff, signal) => {
      const count = await deleteEntries(db, cutoff, signal);
      telemetry.count("weir.store.retention.rows", { table: "audit_entry" }, count);
    }),
    ...task("accounting retention", options.accounting, async (cutoff, signal) => {
      const [events, deadLetters] = [await startsOf(topics.events), await startsOf(topics.deadLetters)];
      const deleted = await deleteAccountingRows(db, { cutoff, events, deadLetters }, signal);
      for (const table of ["dead_letter", "replay", "skip"] as const)
        telemetry.count("weir.store.retention.rows", { table }, deleted[table]);
    }),
  ];
}
