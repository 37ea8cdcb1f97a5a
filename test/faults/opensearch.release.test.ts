import { randomInt } from "node:crypto";
import { expect, test } from "vitest";

import { OPENSEARCH_PARTS, tortureOpenSearch } from "./opensearch.ts";

const EVENTS = 3_000;

test(`on three nodes, ${EVENTS} events and their repeats survive SIGKILLs of a worker, a node and PostgreSQL: each is on two nodes, and has one delivery for each subscription, and no sum is wrong`, async () => {
  const seed = randomInt(2 ** 31);
  const say = (line: string): void => void process.stderr.write(`  opensearch faults: ${line}\n`);
  say(`seed ${seed}`);

  const result = await tortureOpenSearch({ events: EVENTS, kills: 3, parts: OPENSEARCH_PARTS, seed, say });

  say(JSON.stringify(result));
  const copy = { acknowledged: EVENTS, rows: EVENTS, lost: [], doubled: [], altered: [], invented: [] };
  expect(result).toMatchObject({
    isWell: true,
    killed: { worker: 1, "OpenSearch 1": 1, PostgreSQL: 1 },
    repeats: 500,
    primaries: copy,
    replicas: copy,
    sums: { wrong: [], unerased: [] },
    groups: { differences: [], otherEvents: 0, isSumRight: true },
    subscriptions: { all: { accepted: EVENTS, deliveries: { DELIVERED: EVENTS } } },
    audit: {
      stored: EVENTS + result.sums.events + result.notices,
      deadLetters: 500,
      skipped: 0,
      unaccounted: 0,
      contradicted: 0,
    },
  });
}, 1_200_000);
