/** @module-tag kafka */
import { expect, test } from "vitest";
import { PARTS } from "./platform.ts";
import { torture } from "./torture.ts";

const EVENTS = 20_000;
const POISON = 200;
const KILLS = 10;
const TAILS = 4;

test(`${EVENTS} events survive ${KILLS} SIGKILLs of server, worker, broker and PostgreSQL: none is lost, duplicated or altered, ${POISON} poison records are dead-lettered, every offset is accounted for, and each of ${TAILS} tails sees every event once and in order`, async () => {
  const seed = Math.floor(Math.random() * 2 ** 31);
  const say = (line: string): void => void process.stderr.write(`  faults: ${line}\n`);
  say(`seed ${seed}`);
  const result = await torture({
    events: EVENTS,
    poison: POISON,
    dataBytes: 1_500,
    kills: KILLS,
    parts: PARTS,
    tails: TAILS,
    openWriter: false,
    senders: 64,
    seed,
    say,
  });
  say(JSON.stringify(result));
  expect(result).toMatchObject({
    acknowledged: EVENTS,
    rows: EVENTS,
    lost: [],
    doubled: [],
    altered: [],
    invented: [],
    poison: { acknowledged: POISON, lost: [], unlettered: [], invented: [] },
    tails: { complete: EVENTS, twice: 0, outOfOrder: 0, invented: 0 },
    audit: { stored: EVENTS, deadLetters: result.poison.rows, unaccounted: 0 },
  });
  expect(result.poison.letters).toBe(result.poison.rows);
  expect(Object.values(result.killed).reduce((sum, count) => sum + count, 0)).toBe(KILLS);
}, 600_000);
