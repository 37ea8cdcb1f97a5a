import { beforeEach, expect, test } from "vitest";

import { type RetentionRule } from "#core/retention/rule.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { type Fault, reportFaults } from "#postgres/consumers/worker-faults.ts";
import { readConfirmedPeriods, savePeriods } from "#postgres/retention/confirmed-periods.ts";
import { confirmRule, readConfirmedRule } from "#postgres/retention/confirmed-rule.ts";

import { type Confirmation, confirmRetention } from "../../commands/retention/confirm.ts";
import { useDatabase } from "../support/postgres/fixture.ts";

// `weir retention confirm` while a worker's settings wait for consent, and the command has other settings or none.

const suite = useDatabase();
const days = (count: number): RetentionRule => ({ age: { months: 0, days: count }, drop: true });
const periods = (count: number) => ({ expiryMs: count * 86_400_000, failedMs: count * 86_400_000 });

beforeEach(async () => {
  await suite.db.pool.query("delete from admin.worker_fault; delete from admin.confirmed_delivery_periods");
  await confirmRule(suite.db, days(400));
  await savePeriods(suite.db, periods(30), undefined);
});

function report(worker: string, settings: Fault["settings"]): Promise<void> {
  const fault = { role: "maintain", code: "RETENTION_UNCONFIRMED", message: `${worker} waits.` } as const;
  return reportFaults(suite.db, worker, [{ ...fault, ...(settings && { settings }) }]);
}

/** Runs the command without settings, answers yes, and returns its output. */
async function confirm(options: Partial<Confirmation> = {}): Promise<string> {
  const said: string[] = [];
  await confirmRetention({
    db: suite.db,
    events: createEventStore(suite.db),
    own: { drop: false },
    ownPeriods: periods(30),
    hasOnlyDefaults: true,
    say: (text) => void said.push(text),
    ask: () => Promise.resolve(),
    ...options,
  });
  return said.join("\n");
}

const confirmedRule = async () => (await readConfirmedRule(suite.db))!.rule;
const confirmedPeriods = async () => (await readConfirmedPeriods(suite.db))!.periods;

test("confirms the rule and the periods that workers wait for, once", async () => {
  await report("a", { rule: days(13) });
  await report("b", { rule: days(13) });
  await report("c", { periods: periods(2) });
  expect(await confirm()).toMatch(/WEIR_RETENTION=13d[^]*WEIR_DELIVERY_EXPIRY=2d[^]*Confirmed\./);
  expect(await confirmedRule()).toEqual(days(13));
  expect(await confirmedPeriods()).toEqual(periods(2));
  expect(await confirm()).toContain("need no consent");
});

test("--yes confirms a worker's settings only if --only names them", async () => {
  await report("a", { rule: days(13) });
  const script = { yes: true, own: days(400), hasOnlyDefaults: false };
  const only = "WEIR_RETENTION=13d WEIR_RETENTION_DROP=true";
  await expect(confirm(script)).rejects.toThrow(`retention confirm --yes --only '${only}'`);
  await expect(confirm({ ...script, only: only.replace("13d", "400d") })).rejects.toThrow("a waits.");
  expect(await confirmedRule()).toEqual(days(400));
  await confirm({ ...script, only });
  expect(await confirmedRule()).toEqual(days(13));
});

test("if workers differ, the operator must choose, and is told that the other still waits", async () => {
  await report("a", { rule: days(13) });
  await report("b", { rule: days(30) });
  await expect(confirm()).rejects.toThrow(/--only 'WEIR_RETENTION=13d .*\n.*--only 'WEIR_RETENTION=30d /);
  const output = await confirm({ only: "WEIR_RETENTION=30d WEIR_RETENTION_DROP=true" });
  expect(output).toMatch(/Confirmed\.[^]*still need consent[^]*WEIR_RETENTION=13d/);
  expect(await confirmedRule()).toEqual(days(30));
});

test("the command's own settings come first, but its defaults do not", async () => {
  await savePeriods(suite.db, periods(60), periods(30));
  await report("a", { rule: days(130) });
  await confirm();
  expect(await confirmedRule()).toEqual(days(130));
  expect(await confirmedPeriods()).toEqual(periods(60));

  await report("a", { rule: days(13) });
  await confirm({ yes: true, own: days(30), ownPeriods: periods(60), hasOnlyDefaults: false });
  expect(await confirmedRule()).toEqual(days(30));
});

test("fails if a worker waits without reporting its settings", async () => {
  await report("a", undefined);
  await expect(confirm()).rejects.toThrow(/a waits\.[^]*with that worker's settings/);
});
