import { join } from "node:path";
import { expect } from "vitest";

import { type TrackedFinding } from "#core/alerts/state.ts";
import { track } from "#core/alerts/tracking.ts";

import { queryOnce } from "../../support/postgres/query.ts";
import { isAtLeast } from "../../support/programs/released.ts";
import { sql } from "../../support/server/poison.ts";
import { type Kind } from "./kind.ts";

const FINDING = {
  code: "FAILING",
  resource: "subscriptions/a",
  title: "a",
  severity: "",
  detail: "",
  level: 0,
};

/** Applies three minutes in which a check has these findings. Returns the state, and the kinds of the alerts. */
function watch(
  tracker: typeof track,
  state: readonly TrackedFinding[],
  found: (typeof FINDING)[],
  from: number,
) {
  // Releases before 0.7.0 need `omitted`.
  const observation = {
    server: "a server",
    findings: new Map([["check", found]]),
    complete: new Set(["check"]),
    omitted: new Map(),
  };
  const alerts: string[] = [];
  for (let now = from; now < from + 180_000; now += 30_000) {
    const { tracked, announcements } = tracker(state, observation, now);
    state = tracked;
    alerts.push(...announcements.map(({ kind }) => kind));
  }
  return { state, alerts };
}

// A server takes a minute and a half to open an alert, so this calls each version's tracking with a clock of its own.
export const alerts: Kind = {
  name: "an open alert, which is resolved and not repeated",
  since: "0.6.0",
  async write({ installation, version }) {
    const folder = join(installation.released.root, isAtLeast(version, "0.8.0") ? "lib" : "");
    const released = (await import(join(folder, "core/alerts/tracking.ts"))) as { track: typeof track };
    const now = Date.now();
    const opened = watch(released.track, [], [FINDING], now - 180_000);
    expect(opened.alerts).toEqual(["opened"]);
    await sql(installation, "update admin.alert_state set tracked = $1", [JSON.stringify(opened.state)]);
    return async ({ weir }) => {
      const [row] = await queryOnce<{ tracked: TrackedFinding[] }>(
        weir.databaseUrl,
        "select tracked from admin.alert_state",
      );
      const own = row!.tracked.filter(({ finding }) => finding.code === FINDING.code);
      const lasting = watch(track, own, [FINDING], now);
      const cleared = watch(track, lasting.state, [], now + 180_000);
      expect([lasting.alerts, cleared.alerts]).toEqual([[], ["resolved"]]);
    };
  },
};

export const accounting: Kind = {
  name: "the audit log, and the account of every event",
  since: "0.1.0",
  write:
    async () =>
    async ({ api }) => {
      const partitions = await Array.fromAsync(api.accounting.auditLog({}));
      expect(partitions.map(({ unaccounted, contradicted }) => unaccounted + contradicted)).toEqual([
        0n,
        0n,
        0n,
      ]);
    },
  read: async ({ audit }) => (await audit.listAuditEntries({ pageSize: 100 })).auditEntries,
};
