/** @module-tag both-logs */
import { afterAll, beforeAll, expect, test } from "vitest";

import { deleteAccountingRows } from "#postgres/accounting/retention.ts";
import { countSkippedRecords } from "#postgres/accounting/unacknowledged-skips.ts";

import { createWeirClient, type WeirClient } from "../../../sdk/index.ts";
import { runCli } from "../../support/cli/status.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { sql } from "../../support/server/poison.ts";
import { type Installation, startInstallation } from "../../support/server/tenant-installation.ts";

const NEVER = new AbortController().signal;
const ACKNOWLEDGE = "audit --acknowledge-loss";

let site: Installation;
let operator: WeirClient;
let readers: WeirClient[];

beforeAll(async () => {
  site = await startInstallation(["usage"]);
  const { weir } = site;
  const viewer = await site.operator.tenants.createViewerToken({
    parent: "tenants/acme",
    filter: "subject = meter",
  });
  const tokens = [await weir.token(), await weir.token({ scope: "events.read:usage" }), viewer.secret];
  readers = tokens.map((token) => createWeirClient({ baseUrl: weir.baseUrl, token }));
  operator = readers[0]!;
});
afterAll(() => site[Symbol.asyncDispose]());

const cli = (...args: string[]) => runCli(site.weir, ...args);

async function group(command: string, ...args: string[]): Promise<void> {
  expect(await cli("consumers", command, site.weir.group, ...args)).toMatchObject({ code: 0 });
}

/** All events go to one partition. */
async function publish(source: string, units: number): Promise<void> {
  await operator.publish({
    source,
    type: "usage",
    subject: "meter",
    extensions: { tenant: "acme" },
    data: { units },
  });
}

async function skip(source: string, ...units: number[]): Promise<void> {
  await group("pause");
  for (const each of units) await publish(source, each);
  await group("restart", "--to", "latest", "--yes");
}

async function expectEveryTokenToGet(source: string, expected: object): Promise<void> {
  for (const reader of readers)
    expect(await reader.stats({ filter: `source = ${source}`, sum: "data.units" })).toMatchObject(expected);
}

async function skipNote() {
  const { findings } = await (await operator.admin()).status.getStatus({});
  return findings.find(({ code }) => code === "EVENTS_SKIPPED");
}

test("a sum is incomplete for every token until a rewind has stored the skipped events", async () => {
  await publish("/rewound", 1);
  await expectEveryTokenToGet("/rewound", { sum: "1", complete: true, mayBeLost: false });

  await skip("/rewound", 10, 100);
  await expectEveryTokenToGet("/rewound", { sum: "1", complete: false, mayBeLost: true });
  const printed = await cli("stats", "source = /rewound");
  expect(printed.code).toBe(4);
  expect(printed.stdout + printed.stderr).toContain("were skipped or may be lost");

  const [rewind] = (await skipNote())!.actions;
  await group("restart", "--to", rewind!.command.split(" --to ")[1]!, "--yes");
  await expectEveryTokenToGet("/rewound", { sum: "111", complete: true, mayBeLost: false });
  expect(await skipNote()).toBeUndefined();
});

test("an acknowledgement covers the skips so far, also what a rewind leaves of them, but no later skip", async () => {
  await skip("/accepted", 1, 10);
  const [rewind, acknowledge] = (await skipNote())!.actions;
  expect(acknowledge!.command).toContain(ACKNOWLEDGE);
  expect(await cli(...ACKNOWLEDGE.split(" "))).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("Acknowledged up to 2 skipped records."),
  });
  await expectEveryTokenToGet("/accepted", { sum: "0", complete: true });
  expect(await skipNote()).toBeUndefined();

  const [partition, offset] = rewind!.command.split(" --to ")[1]!.split("=");
  await group("restart", "--to", `${partition}=${Number(offset) + 1}`, "--yes");
  await expectEveryTokenToGet("/accepted", { sum: "10", complete: true });

  await skip("/accepted", 100);
  await expectEveryTokenToGet("/accepted", { sum: "10", complete: false, mayBeLost: true });
  expect((await skipNote())!.detail).toContain("up to 1.");
  await cli(...ACKNOWLEDGE.split(" "));
});

test("a skip still counts after the log has deleted its records", async () => {
  const { weir } = site;
  await using db = openDatabase(weir.databaseUrl);
  // The log begins at 0, so it has only the records of the last skip.
  await sql(
    weir,
    `insert into consumer.skip (group_id, topic, partition, from_offset, to_offset, kind, recorded_at)
     values ($1, $2, 0, -30, -20, 'RESTART', now() - interval '40 days'), ($1, $2, 0, -20, -18, 'ELSEWHERE', now()),
       ($1, $2, 0, 1000, 1001, 'RESTART', now() - interval '40 days')`,
    [weir.group, weir.topic],
  );
  const log = { topic: weir.topic, starts: new Map([[0, { start: 0n }]]) };
  await deleteAccountingRows(db, { cutoff: new Date(), events: log, deadLetters: log }, NEVER);
  expect(await countSkippedRecords(db, NEVER)).toBe(13n);
  expect((await skipNote())!.detail).toContain("The event log still has 1 of them.");
  await expectEveryTokenToGet("/rewound", { complete: false, mayBeLost: true });
});
